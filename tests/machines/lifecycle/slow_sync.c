// Preloaded into a process: each sync takes ten seconds while /run/slow-disk exists, as on an SD card that is busy.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

static int slowly(long call, int file) {
  for (int tenths = 0; tenths < 100 && access("/run/slow-disk", F_OK) == 0; tenths++) usleep(100000);
  return syscall(call, file);
}

int fsync(int file) { return slowly(SYS_fsync, file); }
int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
