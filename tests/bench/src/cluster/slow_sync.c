// Makes every fdatasync 2 ms slower, as on a cloud disk. Build it with `cc -shared -fPIC`, and name
// it in LD_PRELOAD.

#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int fdatasync(int file) {
    nanosleep(&(struct timespec){.tv_nsec = 2000000}, NULL);
    return syscall(SYS_fdatasync, file);
}
