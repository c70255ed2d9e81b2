// For LD_PRELOAD: the FAILING_SYNC-th call of fdatasync or fsync in this process fails with EIO, and is reported on standard
// error. Later calls succeed, as they do on Linux, so a retry would wrongly find the data durable.
// strace can inject errors too, but it counts the calls of each thread separately.
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_long calls;

static int sync_or_fail(long call, int file) {
    const char *failing = getenv("FAILING_SYNC");
    if (failing == NULL || ++calls != atol(failing)) return syscall(call, file);
    dprintf(STDERR_FILENO, "sync number %s fails\n", failing);
    errno = EIO;
    return -1;
}

int fdatasync(int file) { return sync_or_fail(SYS_fdatasync, file); }
int fsync(int file) { return sync_or_fail(SYS_fsync, file); }
