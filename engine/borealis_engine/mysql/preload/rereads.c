/* Tells the agent of a page that InnoDB cannot use, and gives it time to repair that (mysql/damage.py).

   InnoDB reads a page with a wrong checksum a hundred times in a row, and then aborts (Buf_fetch::read_page). Its own
   message names no file. So a thread that rereads a page reports it in the server's log, and pauses. */
#include "rules.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define INNODB_PAGE 16384
#define SOON_NS 1000000000 /* after the same read, for a read to count as its repetition */
#define PAUSE_NS 250000000
enum { FIRST_PAUSE = 4, LAST_PAUSE = 24 }; /* repetitions */

static void report(int fd, off64_t at) {
  char path[PATH_MAX], data[PATH_MAX];
  if (find_path(fd, path) || !getcwd(data, sizeof data) || strncmp(path, data, strlen(data))) return;
  dprintf(STDERR_FILENO, "borealis: mysqld rereads the page at %lld of .%s\n", (long long)at, path + strlen(data));
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
  NEXT(pread64);
  static __thread struct {
    int fd, repetitions;
    off64_t at;
    int64_t time;
  } last;
  int is_same = size == INNODB_PAGE && fd == last.fd && at == last.at;
  last.repetitions = is_same && read_clock() - last.time < SOON_NS ? last.repetitions + 1 : 0;
  if (last.repetitions == FIRST_PAUSE) report(fd, at);
  if (last.repetitions >= FIRST_PAUSE && last.repetitions <= LAST_PAUSE)
    nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, NULL);
  last.fd = fd;
  last.at = at;
  last.time = is_same ? read_clock() : 0;
  return next(fd, data, size, at);
}
