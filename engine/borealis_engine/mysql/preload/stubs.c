/* Has the agent build a file of the binlog from the volume before a consumer reads it (mysql/history/files.py).

   mysqld also opens these files to read only their heads or sizes. Those callers are recognized by their names on the
   stack. With a mysqld that has other names, more files are built than needed, and no consumer reads a stub. */
#include "rules.h"

#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { DEPTH = 16 }; /* of the stack that is searched */

static int needs_only_head(void) {
  static const char *const callers[] = {"find_first_log_not_in_gtid_set", "init_gtid_sets", "show_binlogs"};
  void *frames[DEPTH];
  Dl_info found;
  for (int frame = backtrace(frames, DEPTH); frame--;)
    if (dladdr(frames[frame], &found) && found.dli_sname)
      for (size_t i = 0; i < sizeof callers / sizeof *callers; i++)
        if (strstr(found.dli_sname, callers[i])) return 1;
  return 0;
}

static int is_stub(int fd) {
  struct stat info;
  return fd >= 0 && !fstat(fd, &info) && info.st_mode & S_ISVTX;
}

int open64(const char *path, int flags, ...) {
  NEXT(open64);
  TAKE_MODE(mode, flags);
  const char *name = strrchr(path, '/');
  int fd = next(path, flags, mode);
  if (!rules || !name || strncmp(name, BINLOG, strlen(BINLOG))) return fd;
  while (is_stub(fd) && !needs_only_head()) { /* the agent may have made it a stub again at once */
    close(fd);
    if (!ask_agent(rules->requests, "fill", name + 1, strlen(name + 1))) {
      errno = EIO;
      return -1;
    }
    fd = next(path, flags, mode);
  }
  return fd;
}
