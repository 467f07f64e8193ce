/* The gate: a writer's commit waits here until the volume has it.

   With sync_binlog=1, mysqld syncs its binlog once per commit group, before any of the commits is visible or acknowledged.
   That call sends the file's size to the agent, and returns when the agent replies. It cannot be cancelled and has no
   timeout. If the agent is gone, the server exits. With early_release.c, the acknowledgments wait instead.

   A large transaction may not fit on the disk. Early requests therefore let the agent read it while it is written.

   Every other sync returns immediately: a data directory is never opened again after its server has died. */
#include "gate.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "charges.h"
#include "early_release.h"
#include "rules.h"

#define EARLY (1ULL << 63)     /* flag in the file number: the request is not a sync */
#define EARLY_BYTES (8 << 20)  /* bytes that a thread writes between two early requests */
#define NO_AGENT "borealis: the agent does not confirm a commit, so the server ends\n"

/* Return the number of a binlog's file, or 0 for any other file. Dots in the names of tables are encoded. */
static uint64_t find_number(int fd) {
  char path[PATH_MAX], *rest;
  if (find_path(fd, path)) end_server("borealis: /proc does not say which file is synced, so the server ends\n");
  const char *name = strrchr(path, '/');
  if (!name || strncmp(name, BINLOG, strlen(BINLOG))) return 0;
  uint64_t number = strtoull(name + strlen(BINLOG), &rest, 10);
  return *rest == 0 || *rest == ' ' ? number : 0; /* the kernel adds " (deleted)" */
}

/* Return the present end of a binlog's file, and charge the calling thread for its growth. */
static struct binlog_end measure_binlog(int fd, uint64_t number) {
  static pthread_mutex_t one_at_a_time = PTHREAD_MUTEX_INITIALIZER;
  struct stat info;
  pthread_mutex_lock(&one_at_a_time);
  if (fstat(fd, &info)) end_server("borealis: the size of the binlog is unknown, so the server ends\n");
  charge_binlog(number & ~EARLY, (uint64_t)info.st_size);
  pthread_mutex_unlock(&one_at_a_time);
  return (struct binlog_end){number, (uint64_t)info.st_size};
}

void await_volume(struct binlog_end request) {
  static pthread_mutex_t one_at_a_time = PTHREAD_MUTEX_INITIALIZER; /* a rotation may sync beside a group */
  static int line = -1;
  ssize_t done;
  char answer;
  pthread_mutex_lock(&one_at_a_time);
  if (line < 0) line = connect_agent(rules->gate);
  if (line < 0) end_server(NO_AGENT);
  do done = send(line, &request, sizeof request, MSG_NOSIGNAL);
  while (done < 0 && errno == EINTR);
  if (done != sizeof request) end_server(NO_AGENT);
  do done = recv(line, &answer, 1, 0);
  while (done < 0 && errno == EINTR);
  if (done != 1) end_server(NO_AGENT);
  pthread_mutex_unlock(&one_at_a_time);
}

static int is_closed(void) { return rules && !__atomic_load_n(&rules->replica, __ATOMIC_ACQUIRE); }

/* One thread writes a whole group of commits, so its count of all writes bounds those to the binlog. */
void announce_write(int fd, size_t size) {
  static thread_local size_t written;
  written += size;
  if (written < EARLY_BYTES) return;
  written = 0;
  uint64_t number = is_closed() ? find_number(fd) : 0;
  if (number) await_volume(measure_binlog(fd, number | EARLY));
}

int fdatasync(int fd) {
  uint64_t number = is_closed() ? find_number(fd) : 0;
  if (!number) return 0;
  struct binlog_end end = measure_binlog(fd, number);
  if (!release_early(end)) await_volume(end);
  return 0;
}

int fsync(int fd) { return fdatasync(fd); }
