/* Appends the offset of each function of a library to the file CALLS, when a process first calls it.

   gcov writes at exit, but tests kill their processes. These are raw system calls, because the libraries wrap libc's. */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

#define HOOK __attribute__((no_instrument_function, no_sanitize("address", "undefined"), visibility("hidden")))

extern const char __ehdr_start[] __attribute__((visibility("hidden"))); /* where the library is mapped */

HOOK void __cyg_profile_func_enter(void *function, void *caller) {
  static uint8_t seen[1 << 20];
  uint64_t offset = (uintptr_t)function - (uintptr_t)__ehdr_start;
  (void)caller;
  if (offset >= sizeof seen || seen[offset]) return;
  seen[offset] = 1;
  int error = errno;
  long file = syscall(SYS_openat, AT_FDCWD, CALLS, O_WRONLY | O_APPEND | O_CLOEXEC);
  syscall(SYS_write, file, &offset, sizeof offset);
  syscall(SYS_close, file);
  errno = error;
}

HOOK void __cyg_profile_func_exit(void *function, void *caller) { (void)function, (void)caller; }
