// Makes every sync 2 ms slower, as on a cloud disk, while the file named by SLOW_SYNC_SWITCH exists.
// Build it with `cc -shared -fPIC`, and name it in LD_PRELOAD.

#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int delayed(long call, int file) {
    const char *path = getenv("SLOW_SYNC_SWITCH");
    if (path && !access(path, F_OK)) nanosleep(&(struct timespec){.tv_nsec = 2000000}, NULL);
    return syscall(call, file);
}

int fdatasync(int file) { return delayed(SYS_fdatasync, file); }

int fsync(int file) { return delayed(SYS_fsync, file); }
