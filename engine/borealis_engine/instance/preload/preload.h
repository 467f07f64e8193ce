/* The lowest layer of a preloaded library: tables that it shares with the agent, and the functions that it wraps.

   Every file includes this header, or one that does, before those of libc. All that a header declares is hidden, because
   a server has functions of its own that are called `die` and the like. */
#ifndef BOREALIS_PRELOAD_H
#define BOREALIS_PRELOAD_H
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>
#include <time.h>

#define PAGE 8192 /* bytes; the unit in which images keep files (proto/pages.py) */

/* Declare `next` as the next definition of a function: libc's, or that of another preloaded library. */
#define NEXT(name) \
  static typeof(&name) next; \
  if (!next) next = (typeof(&name))dlsym(RTLD_NEXT, #name)

/* Declare `mode` in a wrapper of `open`. The caller has passed it behind `flags` only if a file may be created. */
#define TAKE_MODE(mode, flags) \
  mode_t mode = 0; \
  if (flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE) { \
    va_list more; \
    va_start(more, flags); \
    mode = va_arg(more, mode_t); \
    va_end(more); \
  }

/* Return the monotonic clock in nanoseconds. */
static inline int64_t read_clock(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000LL + now.tv_nsec;
}

#pragma GCC visibility push(hidden)
/* Map the file that an environment variable names. Return nullptr if it is not set; end the process if that fails. */
void *map_table(const char *variable, const char *magic);
/* Find the path of an open file. Return -1, and an empty path, if that fails. */
int find_path(int fd, char path[PATH_MAX]);
[[noreturn]] void die(const char *reason);
#pragma GCC visibility pop
#endif
