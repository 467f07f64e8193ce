/* The server's side of the disk's free space. borealis_engine/instance/cache/space_requests.py answers.

   All processes draw on one credit of bytes. The process that exhausts it checks the disk and renews it. So the agent does
   not poll, and a write costs one subtraction while there is space. Once space is short, that process also passes the
   file that it is writing to the agent, which thereby learns of the files that grow fastest and of those without a name.

   Writes to the files of tables and to temporary files wait below the reserve, which is for all other files. */
#include "disk_space.h"

#include <limits.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "shared_map.h"
#include "waits.h"

#define CREDIT (2 << 20)        /* bytes between two checks, at most */
#define ALLOWANCE (16 << 20)    /* bytes by which a process may enlarge files beyond the spill limit */
#define LIGHT (512 << 10)       /* bytes a second that a process may write into the top of the reserve */
#define NOTICE_NS 20000000      /* minimum interval between non-blocking notifications */
#define REFUSAL_NS 1000000000LL /* how long a refusal lasts: a server may try another call for the same bytes */

enum kind { OTHER_FILE, STATUS_FILE, TABLE_FILE, TEMPORARY_FILE };
enum reason { WRITES, WAITS, WAITS_TO_ENLARGE, WAITS_FOR_RESERVE, HAS_DELETED };

struct request {
  uint64_t inode, size, reason;
};

static thread_local int insists;

void borealis_insist(int on) { insists = on; }

static uint64_t find_free(int fd) {
  struct statvfs disk;
  return fstatvfs(fd, &disk) ? UINT64_MAX : (uint64_t)disk.f_bavail * disk.f_frsize;
}

static enum kind classify(int fd, const struct stat *file) {
  char path[PATH_MAX];
  if (!file->st_nlink) return TEMPORARY_FILE;
  find_path(fd, path);
  size_t start = strlen(map->data);
  if (strncmp(path, map->data, start)) return OTHER_FILE;
  if (matches(map->temporary_files, path + start)) return TEMPORARY_FILE;
  if (matches(map->table_files, path + start)) return TABLE_FILE;
  return matches(map->status_files, path + start) ? STATUS_FILE : OTHER_FILE;
}

static int may_use_reserve(enum kind kind) { return kind == OTHER_FILE || kind == STATUS_FILE; }

/* Send a request, with the descriptor `fd` unless that is -1. Return the connection, or -1 if there is no agent. */
static int send_request(struct request request, int fd) {
  union {
    struct cmsghdr header;
    char space[CMSG_SPACE(sizeof fd)];
  } control = {};
  control.header = (struct cmsghdr){.cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS, .cmsg_len = CMSG_LEN(sizeof fd)};
  memcpy(CMSG_DATA(&control.header), &fd, sizeof fd);
  struct iovec data = {&request, sizeof request};
  struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1};
  if (fd >= 0) {
    message.msg_control = &control;
    message.msg_controllen = CMSG_LEN(sizeof fd);
  }
  int line = connect_to(map->space_socket);
  while (line >= 0 && sendmsg(line, &message, MSG_NOSIGNAL) < 0 && errno == EINTR) continue;
  return line;
}

static void notify(struct request request, int fd) {
  begin_wait(); /* the agent's backlog of connections may be full */
  int line = send_request(request, fd);
  end_wait();
  if (line >= 0) close(line);
}

/* Return whether the agent refuses a write. Without an answer, the file system decides. */
static int is_refused_by_agent(struct request request, int fd) {
  char is_refused = 0;
  begin_wait();
  int line = send_request(request, fd);
  while (line >= 0 && recv(line, &is_refused, 1, 0) < 0 && errno == EINTR) continue;
  end_wait();
  if (line >= 0) close(line);
  return is_refused;
}

static int is_time_for_notice(void) {
  int64_t now = read_clock();
  int64_t last = __atomic_load_n(&map->noticed_ns, __ATOMIC_RELAXED);
  if (now - last < NOTICE_NS) return 0;
  return __atomic_compare_exchange_n(&map->noticed_ns, &last, now, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
}

/* Beyond the spill limit, a statement that keeps enlarging files fails. Those that add a few pages do not.
   One call costs at most half the allowance: InnoDB extends a shared file by more than all of it, for any statement. */
static int is_beyond_limit(int fd, const struct stat *file, uint64_t growth) {
  static thread_local uint64_t grown;
  static thread_local int64_t refused_until;
  uint64_t refusal = get(&map->refusal);
  if (refusal == REFUSES_NOTHING) {
    grown = 0;
    return 0;
  }
  enum kind kind = classify(fd, file);
  if (may_use_reserve(kind) || (kind == TABLE_FILE && refusal == REFUSES_TEMPORARY)) return 0;
  if (grown >= ALLOWANCE) {
    grown = 0;
    refused_until = read_clock() + REFUSAL_NS;
  }
  if (read_clock() < refused_until) return 1;
  grown += growth < ALLOWANCE / 2 ? growth : ALLOWANCE / 2;
  return 0;
}

/* Return whether a write may use the top eighth of the reserve. A session that only frees a few buffers would otherwise
   wait behind a bulk load for each of them, and so would one that is just connecting. */
static int is_light(uint64_t size, uint64_t free) {
  static thread_local int64_t second;
  static thread_local uint64_t written;
  int64_t now = read_clock() / 1000000000;
  if (now != second) written = 0;
  second = now;
  written += size;
  return written <= LIGHT && free + get(&map->least) / 4 >= get(&map->reserve) + size;
}

/* Check the disk, renew the credit, and wait if space is short. Return whether the write is refused. */
static int is_refused_for_space(int fd, const struct stat *file, uint64_t size, int enlarges) {
  uint64_t free = find_free(fd);
  uint64_t reserve = get(&map->reserve) + size;
  uint64_t credit = free > reserve ? (free - reserve) / 2 : 0;
  __atomic_store_n(&map->credit, credit < CREDIT ? (int64_t)credit : CREDIT, __ATOMIC_RELAXED);
  if (free >= get(&map->ample) + size && file->st_nlink) return 0;

  struct request request = {.inode = file->st_ino, .size = size};
  enum kind kind = classify(fd, file);
  int can_spill = kind != OTHER_FILE;
  if (may_use_reserve(kind)) {
    if (free < get(&map->least) + size) request.reason = WAITS_FOR_RESERVE;
  } else if (free < reserve && !is_light(size, free)) {
    request.reason = enlarges ? WAITS_TO_ENLARGE : WAITS;
  }
  if (insists && request.reason != WRITES) request.reason = WAITS_FOR_RESERVE;
  if (request.reason != WRITES) return is_refused_by_agent(request, can_spill ? fd : -1);
  if (is_time_for_notice()) notify(request, can_spill ? fd : -1);
  return 0;
}

int await_space(int fd, const struct stat *file, uint64_t start, uint64_t end) {
  int before = errno;
  int enlarges = end > (uint64_t)file->st_size;
  int is_refused = enlarges && !insists && is_beyond_limit(fd, file, end - (uint64_t)file->st_size);
  if (!is_refused && __atomic_sub_fetch(&map->credit, (int64_t)(end - start), __ATOMIC_RELAXED) < 0)
    is_refused = is_refused_for_space(fd, file, end - start, enlarges);
  errno = is_refused ? ENOSPC : before;
  return is_refused ? -1 : 0;
}

int stays_sparse(int fd, const struct stat *file, uint64_t size) {
  return size > CREDIT && find_free(fd) < get(&map->ample) + size && classify(fd, file) != OTHER_FILE;
}

void report_deletion(const struct stat *file) {
  int before = errno;
  notify((struct request){.inode = file->st_ino, .reason = HAS_DELETED}, -1);
  errno = before;
}
