/* Wraps the remaining libc calls of mysqld. This library is loaded ahead of the one that fetches missing pages.

   1. A writer whose lease has expired may have a successor. Its agent stops it then, unless the agent was frozen. So after
      expiry, nothing is sent to a client. The agent connects through a Unix socket, and always gets its replies.
   2. A write whose failure mysqld cannot survive is retried without the spill limit (refusals.c). If the disk still has no
      space for the binlog or relay log, mysqld would wait forever. It exits instead, and is restarted.
   3. The agent freezes the materializer to capture a page image. That must not happen after a write but before the change
      is recorded, so the calls in progress are counted.
   4. At its start mysqld reads the first page of each table and undo log through stdio, whose own reads no wrapper sees.
   5. A replica that is behind calls sched_yield in a loop until one of its workers is free. That takes a whole CPU,
      which the workers lack. A thread that spins so sleeps instead. */
#include "rules.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "charges.h"
#include "early_release.h"
#include "gate.h"
#include "lease.h"
#include "refusals.h"

/* --- rules 1 and 2 */

static int is_forbidden(int fd) {
  struct sockaddr_storage address;
  socklen_t size = sizeof address;
  if (!lease_passed() || getsockname(fd, (struct sockaddr *)&address, &size) || address.ss_family == AF_UNIX) return 0;
  shutdown(fd, SHUT_RDWR);
  errno = EPIPE;
  return 1;
}

/* A temporary file has no name, and only its statement fails. */
static ssize_t exit_if_full(int fd, ssize_t done) {
  if (done < 0 && (errno == ENOSPC || errno == EDQUOT) && has_name(fd))
    end_server("borealis: the disk of the instance is full, so the server ends; see spec.instance.scratch\n");
  return done;
}

#define SEND(name, parameters, arguments) \
  ssize_t name parameters { \
    NEXT(name); \
    throttle_answer(fd); \
    await_released(fd); \
    return is_forbidden(fd) ? -1 : exit_if_full(fd, next arguments); \
  }

SEND(send, (int fd, const void *data, size_t size, int flags), (fd, data, size, flags))
SEND(sendmsg, (int fd, const struct msghdr *message, int flags), (fd, message, flags))
SEND(writev, (int fd, const struct iovec *data, int count), (fd, data, count))

ssize_t write(int fd, const void *data, size_t size) {
  NEXT(write);
  throttle_answer(fd);
  await_released(fd);
  if (is_forbidden(fd)) return -1;
  ssize_t done = is_known_log(fd) ? INSIST(next(fd, data, size)) : next(fd, data, size);
  if (done < 0 && errno == ENOSPC && is_refused_log(fd)) done = INSIST(next(fd, data, size));
  if (done > 0) announce_write(fd, (size_t)done);
  if (done > 0) throttle_write(fd, (size_t)done);
  return exit_if_full(fd, done);
}

/* --- rule 3 */

static void count_writing(int step) {
  if (rules) __atomic_fetch_add(&rules->writing, (uint64_t)step, __ATOMIC_SEQ_CST);
}

#define COUNTED(type, name, parameters, arguments, must_repeat) \
  type name parameters { \
    NEXT(name); \
    count_writing(1); \
    type result = next arguments; \
    if (must_repeat) result = INSIST(next arguments); \
    count_writing(-1); \
    return result; \
  }
#define IF_FATAL(error) ((error) == ENOSPC && !fails_only_statement(fd))
#define ERROR (result < 0 ? errno : 0)

COUNTED(ssize_t, pwrite64, (int fd, const void *data, size_t size, off64_t at), (fd, data, size, at), IF_FATAL(ERROR))
COUNTED(ssize_t, pwritev64, (int fd, const struct iovec *data, int count, off64_t at), (fd, data, count, at), IF_FATAL(ERROR))
COUNTED(int, fallocate64, (int fd, int mode, off64_t at, off64_t size), (fd, mode, at, size), IF_FATAL(ERROR))
COUNTED(int, posix_fallocate64, (int fd, off64_t at, off64_t size), (fd, at, size), IF_FATAL(result))
COUNTED(int, ftruncate64, (int fd, off64_t size), (fd, size), 0)
COUNTED(int, unlink, (const char *path), (path), 0)

/* --- rule 4 */

static ssize_t read_stream(void *file, char *data, size_t size) { return read(fileno(file), data, size); }

static int seek_stream(void *file, off64_t *offset, int whence) {
  *offset = lseek64(fileno(file), *offset, whence);
  return *offset < 0 ? -1 : 0;
}

static int close_stream(void *file) { return fclose(file); }

FILE *fopen64(const char *path, const char *mode) {
  NEXT(fopen64);
  FILE *file = next(path, mode);
  if (!file || (fnmatch("*.ibd", path, 0) && fnmatch("*/undo_[0-9][0-9][0-9]", path, 0))) return file;
  FILE *stream = fopencookie(file, mode, (cookie_io_functions_t){read_stream, nullptr, seek_stream, close_stream});
  if (!stream) fclose(file);
  return stream;
}

/* --- rule 5 */

enum { SPINS = 4, SPIN_NS = 10000, NAP_NS = 100000 }; /* so many calls in a row, each so soon after the last, spin */

int sched_yield(void) {
  NEXT(sched_yield);
  static thread_local int64_t returned_at, spins;
  spins = read_clock() - returned_at < SPIN_NS ? spins + 1 : 0;
  if (spins < SPINS) next();
  else nanosleep(&(struct timespec){.tv_nsec = NAP_NS}, nullptr);
  returned_at = read_clock();
  return 0;
}
