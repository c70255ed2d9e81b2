// For LD_PRELOAD: each fdatasync takes 80 ms longer.
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
    usleep(80000);
    return syscall(SYS_fdatasync, file);
}
