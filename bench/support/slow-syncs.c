// For LD_PRELOAD: makes each sync take DELAY_NS longer, and counts it in the file COUNTER.
// slow-syncs.ts defines both.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

// Shared by all processes. A process that cannot map it counts nothing, and so fails the check.
static uint64_t *counter = MAP_FAILED;

__attribute__((constructor)) static void map_counter(void) {
  int file = open(COUNTER, O_RDWR);
  if (file < 0) return;
  counter = mmap(NULL, sizeof *counter, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  close(file);
}

static void delay(void) {
  struct timespec left = {DELAY_NS / 1000000000, DELAY_NS % 1000000000};
  while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {}
  if (counter != MAP_FAILED) __atomic_fetch_add(counter, 1, __ATOMIC_RELAXED);
}

// O_SYNC includes the bit of O_DSYNC.
static int writes_durably(int file) {
  int flags = fcntl(file, F_GETFL);
  return flags >= 0 && (flags & O_DSYNC);
}

#define SLOWED(result, name, parameters, arguments, is_sync) \
  result name parameters {                                   \
    static result(*real) parameters;                         \
    if (real == NULL) real = dlsym(RTLD_NEXT, #name);        \
    if (is_sync) delay();                                    \
    return real arguments;                                   \
  }

#define SLOWED_WRITE(name, data_type, size_type, offset_type)                        \
  SLOWED(ssize_t, name, (int file, data_type data, size_type size, offset_type at), \
         (file, data, size, at), writes_durably(file))

SLOWED(int, fsync, (int file), (file), 1)
SLOWED(int, fdatasync, (int file), (file), 1)
SLOWED_WRITE(pwrite, const void *, size_t, off_t)
SLOWED_WRITE(pwrite64, const void *, size_t, off64_t)
SLOWED_WRITE(pwritev, const struct iovec *, int, off_t)
SLOWED_WRITE(pwritev64, const struct iovec *, int, off64_t)
