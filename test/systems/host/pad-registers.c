/*
 * Preloaded into the guest's kernel. User-Mode Linux 6.1 keeps a process's vector registers in a
 * buffer of fixed size, but ptrace sets them only from one that is as large as the CPU's. With AMX
 * it is too small, and the guest panics: "ptrace set fp regs failed". The guest never uses the
 * further registers, so zeros do for them, and ptrace ignores what is too much.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/uio.h>

static long (*real_ptrace)(int, pid_t, void *, void *);

__attribute__((constructor)) static void find_ptrace(void) {
  real_ptrace = dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, pid_t pid, void *address, void *data) {
  /* The kernel's stacks are small, and only one of its threads traces. */
  static char padded[65536];
  if (request != PTRACE_SETREGSET || (long)address != NT_X86_XSTATE) {
    return real_ptrace(request, pid, address, data);
  }
  const struct iovec *given = data;
  memcpy(padded, given->iov_base, given->iov_len);
  return real_ptrace(request, pid, address, &(struct iovec){padded, sizeof padded});
}
