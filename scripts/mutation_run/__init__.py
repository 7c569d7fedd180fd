"""Mutation testing: which share of small, random faults do the tests catch?"""
