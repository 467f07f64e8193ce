/* Lets a write fail at the spill limit only where mysqld survives that.

   mysqld waits forever if it cannot write a log, and aborts if it cannot flush a binlog cache at a commit. InnoDB aborts
   if it cannot roll back, and later if it could not truncate a session's tablespace. Callers are recognized by their
   names on the stack, which is searched only after a refusal. */
#include "refusals.h"

#include <errno.h>

#include "rules.h"

static thread_local int was_refused;
static thread_local ino_t binlog_cache;

void insist(int on) {
  static void (*next)(int);
  int before = errno;
  if (!next) next = (void (*)(int))dlsym(RTLD_NEXT, "borealis_insist");
  if (next) next(on);
  errno = before;
}

int has_name(int fd) {
  struct stat info;
  return !fstat(fd, &info) && S_ISREG(info.st_mode) && info.st_nlink;
}

int is_refused_log(int fd) {
  struct stat info;
  was_refused = 1;
  if (fstat(fd, &info)) return 0;
  if (info.st_nlink) return 1;
  if (!is_called_by((const char *const[]){"binlog_", "Binlog_cache", "BIN_LOG", nullptr})) return 0;
  binlog_cache = info.st_ino;
  return 1;
}

/* Without this check, log writes would absorb every refusal, and the statement would keep growing its table. */
int is_known_log(int fd) {
  struct stat info;
  return was_refused && !fstat(fd, &info) && S_ISREG(info.st_mode) && (info.st_nlink || info.st_ino == binlog_cache);
}

int fails_only_statement(int fd) {
  static const char *const cleaning[] = {"row_undo_step", "srv_purge_coordinator", "srv_worker_thread", nullptr};
  return !has_name(fd) || (is_called_by((const char *const[]){"space_extend", nullptr}) && !is_called_by(cleaning));
}
