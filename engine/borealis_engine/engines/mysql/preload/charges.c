/* A pause at the gate would hold up the commits of all sessions, so each session pauses for itself.

   A transaction that exceeds binlog_cache_size writes its log to a temporary file, and pays for it there. The rest of a
   group of commits is charged to the thread that syncs it, which pauses before it answers its client. */
#include "charges.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "pressure.h"

#define LEAST_WRITE 4096 /* of a full cache */
#define USUAL_WRITE 32768
#define QUERY_EVENT 2

int thd_killed(const void *session) __attribute__((weak, visibility("default"))); /* of mysqld; NULL: the current one */

static int is_killed(void) { return thd_killed && thd_killed(nullptr); }

static uint64_t prepaid; /* bytes of temporary files that have not reached the binlog yet */

/* A binlog cache file is unlinked, and begins with the BEGIN event. */
static int is_binlog_cache(int fd) {
  struct __attribute__((packed)) {
    uint32_t time;
    uint8_t type;
    uint32_t server, length;
  } event;
  struct stat info;
  if (fstat(fd, &info) || !S_ISREG(info.st_mode) || info.st_nlink) return 0;
  if (pread(fd, &event, sizeof event, 0) != sizeof event) return 0;
  return event.type == QUERY_EVENT && event.length > sizeof event && event.length < LEAST_WRITE;
}

void throttle_write(int fd, size_t size) {
  if (size < LEAST_WRITE || !is_throttled() || !is_binlog_cache(fd)) return;
  __atomic_fetch_add(&prepaid, size, __ATOMIC_RELAXED);
  charge_log(size);
  /* Each pause has a limit, and a large row event arrives in a single write. */
  for (size_t at = 0; at < size; at += USUAL_WRITE) pause_for_log(IN_STATEMENT, is_killed);
}

void throttle_answer(int fd) {
  if (!owes_pause(AFTER_TRANSACTION)) return;
  struct sockaddr_storage address;
  socklen_t size = sizeof address;
  int before = errno;
  if (!getsockname(fd, (struct sockaddr *)&address, &size) && address.ss_family != AF_UNIX)
    pause_for_log(AFTER_TRANSACTION, nullptr);
  errno = before;
}

void charge_binlog(uint64_t number, uint64_t size) {
  static uint64_t last_number, last_size;
  uint64_t grown = number == last_number && size > last_size ? size - last_size : 0;
  last_number = number;
  last_size = size;
  uint64_t paid = __atomic_exchange_n(&prepaid, 0, __ATOMIC_RELAXED);
  if (!is_throttled()) return;
  if (grown > paid) charge_log(grown - paid);
  else __atomic_fetch_add(&prepaid, paid - grown, __ATOMIC_RELAXED);
}
