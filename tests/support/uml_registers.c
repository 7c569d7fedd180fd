/* A preloaded `ptrace` that lets User-mode Linux 6.1 run on processors with AMX.
 *
 * That kernel saves only the first 2,696 bytes of a process's extended registers. With AMX the whole set is larger,
 * and the host refuses to restore a part of it, so the guest's first process dies. This completes the part with the
 * rest of the process's current registers. No guest of ours uses AMX, so that rest never changes.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*real_ptrace)(int request, ...);

/* The guest's kernel has small stacks, and traces from only one thread. */
static char registers[1 << 16];

__attribute__((constructor)) static void find_real_ptrace(void)
{
    real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

static long restore_part(pid_t pid, const struct iovec *part)
{
    struct iovec whole = {registers, sizeof registers};
    /* This also shortens `whole` to the size that the host expects. */
    if (real_ptrace(PTRACE_GETREGSET, pid, (void *)NT_X86_XSTATE, &whole) < 0)
        return -1;
    memcpy(registers, part->iov_base, part->iov_len);
    return real_ptrace(PTRACE_SETREGSET, pid, (void *)NT_X86_XSTATE, &whole);
}

long ptrace(int request, pid_t pid, void *address, void *data)
{
    long result = real_ptrace(request, pid, address, data);
    int restores = request == PTRACE_SETREGSET && address == (void *)NT_X86_XSTATE;
    if (restores && result < 0 && errno == EFAULT)
        return restore_part(pid, data);
    return result;
}
