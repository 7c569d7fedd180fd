"""What a token webhook is asked, and what its response means."""

from types import SimpleNamespace

import pytest

from kapi.authn.identity import BadToken
from kapi.authn.webhook import WebhookTokens
from kcore.features.gates import gates_of

ADA = {'authenticated': True, 'user': {'username': 'ada'}}


def webhook(status, reviews, release='1.34'):
    async def post(review):
        reviews.append(review)
        return {'status': status}

    return WebhookTokens(SimpleNamespace(post=post), 'v1', ['api'], gates_of(release))


@pytest.mark.parametrize(('release', 'metadata'), [('1.33', {'creationTimestamp': None}), ('1.34', {})])
async def test_a_review_has_the_form_of_its_release(release, metadata):
    reviews = []
    await webhook(ADA, reviews, release).authenticate_token('abc', ['api'])
    (review,) = reviews
    assert review == {
        'apiVersion': 'authentication.k8s.io/v1',
        'kind': 'TokenReview',
        'metadata': metadata,
        'spec': {'token': 'abc', 'audiences': ['api']},
        'status': {'user': {}},
    }


@pytest.mark.parametrize(('status', 'wanted', 'valid_for'), [
    (ADA, ['api', 'vault'], ('api',)),
    (ADA, ['vault'], None),
    (ADA | {'audiences': ['vault']}, ['api', 'vault'], ('vault',)),
    (ADA | {'audiences': ['vault']}, ['api'], None),
    (ADA | {'error': 'a remark'}, ['api'], ('api',)),
    (ADA | {'authenticated': False}, ['api'], None),
])  # fmt: skip
async def test_a_token_is_valid_for_the_audiences_that_the_webhook_names_or_else_for_the_api(status, wanted, valid_for):
    found = await webhook(status, []).authenticate_token('abc', wanted)
    assert (found.audiences if found else None) == valid_for


async def test_a_refusal_has_the_webhooks_error():
    with pytest.raises(BadToken, match=r'^the account is locked$'):
        await webhook({'error': 'the account is locked'}, []).authenticate_token('abc', ['api'])
