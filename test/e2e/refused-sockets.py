"""Runs a command under a seccomp filter that fails calls on sockets with EPERM."""
import ctypes
import errno
import os
import sys

SCMP_ACT_ALLOW = ctypes.c_uint32(0x7FFF0000)
SCMP_ACT_EPERM = ctypes.c_uint32(0x00050000 | errno.EPERM)
CALLS = b"""accept accept4 bind connect getpeername getsockname getsockopt listen recvmmsg
sendmmsg sendto setsockopt shutdown"""

# On Debian, apt itself needs this library.
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(SCMP_ACT_ALLOW))
for name in CALLS.split():
    number = seccomp.seccomp_syscall_resolve_name(name)
    if seccomp.seccomp_rule_add(rules, SCMP_ACT_EPERM, number, 0) != 0:
        sys.exit(f"cannot refuse {name}")
if seccomp.seccomp_load(rules) != 0:
    sys.exit("cannot load the filter")
os.execvp(sys.argv[1], sys.argv[1:])
