/* Keeps pg_wal within its share of the disk. borealis_engine/engines/postgres/log/wal_cache.py is the agent's side, and
   docs/design/cache.md#wal has the reasons.

   No directory is recovered in place, so pg_wal is only a cache of the volume's WAL.

   1. Before a process begins a segment, it evicts the oldest ones beyond the share, whatever checkpoints and slots keep.
      Only segments that the volume has, and that replay has passed, are evicted.
   2. If that is not enough, the WAL receiver waits for replay. The writer never waits here: answers.c bounds its lead.
   3. The agent fetches a segment from the volume if a process reads an evicted one, or decodes one that this server
      never had. A reader's shared lock keeps a segment from being evicted. */
#include "wal_cache.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "agent_request.h"
#include "internals.h"
#include "layout_proof.h"
#include "slot_table.h"

#define MAGIC "borealis-wal-001" /* the layout of the table: change it with log/wal_cache.py */
#define WAL "pg_wal/"
#define NAME_SIZE 24
#define MARGIN 2     /* segments on both sides of replay's own that are always allowed */
#define VICTIMS 16   /* segments that one listing may evict */
#define FETCHES 100  /* of one segment: another process may evict it again before it is open */
#define WAIT_NS 10000000
#define WAITS 10     /* between two listings while nothing changes */

/* Positions are numbers of segments. They never decrease. */
static struct {
  char magic[16];
  uint64_t share;    /* from the agent: the most bytes that segments may take */
  uint64_t used;     /* bytes of the segments at the last listing */
  uint64_t newest;   /* the highest segment that a process has begun to write */
  uint64_t replayed; /* the highest segment that the startup process has opened, or 0 */
  uint64_t evicted;  /* the highest segment that was evicted, or 0 */
  uint64_t held;     /* the last segment before which the WAL receiver has waited, or 0 */
  char socket[SOCKET_PATH_SIZE];
} *table;

__attribute__((constructor)) static void map_wal(void) { table = map_table("BOREALIS_WAL", MAGIC); }

static uint64_t load(const uint64_t *field) { return __atomic_load_n(field, __ATOMIC_SEQ_CST); }

/* Return whether the field was lower. */
static int raise_to(uint64_t *field, uint64_t value) {
  uint64_t before = load(field);
  while (before < value)
    if (__atomic_compare_exchange_n(field, &before, value, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)) return 1;
  return 0;
}

/* Return the number of a segment, or 0 for any other name. No WAL lies in segment 0. */
static uint64_t parse_name(const char *name) {
  uint32_t high, low;
  if (strspn(name, "0123456789ABCDEF") != NAME_SIZE || name[NAME_SIZE]) return 0;
  if (!segment_size() || sscanf(name, "%*8x%8" SCNx32 "%8" SCNx32, &high, &low) != 2) return 0;
  return high * ((1ULL << 32) / segment_size()) + low;
}

/* PostgreSQL's paths are relative to its data directory. */
static uint64_t parse_path(const char *path) {
  return table && !strncmp(path, WAL, strlen(WAL)) ? parse_name(path + strlen(WAL)) : 0;
}

/* Only by its name, because pg_wal may be a symbolic link. */
int is_segment(int fd) {
  char path[PATH_MAX];
  int before = errno;
  const char *name = find_path(fd, path) ? nullptr : strrchr(path, '/');
  int is_named_so = name && parse_name(name + 1);
  errno = before;
  return is_named_so;
}

/* Without the wrappers of this library. */
static int open_directly(const char *path, int flags) { return (int)syscall(SYS_openat, AT_FDCWD, path, flags | O_CLOEXEC); }
static int unlink_directly(const char *path) { return (int)syscall(SYS_unlinkat, AT_FDCWD, path, 0); }

static int is_deleted(int fd) {
  struct stat info;
  return !fstat(fd, &info) && !info.st_nlink;
}

/* --- rule 1 */

/* Delete a segment unless a process reads it, and return whether that was done. An idle backend keeps the segment open
   that it wrote last, so the file is truncated too. The checkpointer may just have given it a second name. */
static int delete_unread(const char *path) {
  int fd = open_directly(path, O_RDWR);
  if (fd < 0) return 0;
  int is_read = flock(fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK;
  int is_done = !is_read && !unlink_directly(path);
  if (is_done && is_deleted(fd)) syscall(SYS_ftruncate, fd, 0);
  close(fd);
  return is_done;
}

int delete_segment(const char *path) { return parse_path(path) && delete_unread(path); }

struct segment {
  uint64_t number;
  char name[NAME_SIZE + 1];
};

static int evict(const struct segment *segment) {
  char path[64];
  raise_to(&table->evicted, segment->number);
  snprintf(path, sizeof path, WAL "%s", segment->name);
  if (!delete_unread(path)) return 0;
  snprintf(path, sizeof path, WAL "archive_status/%s.done", segment->name); /* the WAL receiver creates it */
  unlink_directly(path);
  return 1;
}

/* Return the lowest segment that must stay. Replay begins only when the receiver has passed the image's checkpoint,
   which may lie many times the disk's size after the redo point. */
static uint64_t find_first_kept(void) {
  uint64_t reached = load(&table->replayed);
  if (!reached && is_process("walreceiver")) reached = load(&table->newest);
  if (layout_proven() && confirmed_lsn(FLUSHED) / segment_size() > reached) reached = confirmed_lsn(FLUSHED) / segment_size();
  return reached > MARGIN ? reached - MARGIN : 0;
}

/* Return the number of segments. `oldest` gets those that may be evicted, in ascending order, and then zeros. */
static uint64_t list_segments(struct segment oldest[VICTIMS]) {
  uint64_t first_kept = find_first_kept(), count = 0;
  memset(oldest, 0, VICTIMS * sizeof *oldest);
  DIR *folder = opendir(WAL);
  for (struct dirent *entry; folder && (entry = readdir(folder));) {
    uint64_t number = parse_name(entry->d_name);
    count += number > 0;
    if (!number || number >= first_kept) continue;
    int at = 0;
    while (at < VICTIMS && oldest[at].number && oldest[at].number <= number) at++;
    if (at == VICTIMS) continue;
    memmove(&oldest[at + 1], &oldest[at], (size_t)(VICTIMS - at - 1) * sizeof *oldest);
    oldest[at].number = number;
    memcpy(oldest[at].name, entry->d_name, sizeof oldest[at].name);
  }
  if (folder) closedir(folder);
  return count;
}

/* Evict segments until `added` more fit into the share. Return whether they do. */
static int make_space(uint64_t added) {
  struct segment oldest[VICTIMS];
  uint64_t most = load(&table->share) / segment_size(), listed, count;
  do {
    listed = count = list_segments(oldest) + added;
    for (int at = 0; at < VICTIMS && oldest[at].number && count > most; at++) count -= (uint64_t)evict(&oldest[at]);
  } while (count > most && count < listed);
  table->used = count * segment_size();
  return count <= most;
}

/* --- rule 2 */

/* If the checkpointer creates a segment while the receiver fills its own file for it, the receiver installs that file as
   a later segment. It holds ControlFileLock then (InstallXLogFileSegment, xlog.c), which replay needs. */
static int must_wait(uint64_t number) {
  uint64_t replayed = load(&table->replayed);
  return replayed && number > replayed + MARGIN && is_process("walreceiver") && !is_shutting_down() && !may_hold_lock();
}

static void await_change(void) {
  uint64_t replayed = load(&table->replayed), share = load(&table->share);
  for (int left = WAITS; left && replayed == load(&table->replayed) && share >= load(&table->share); left--)
    nanosleep(&(struct timespec){.tv_nsec = WAIT_NS}, nullptr);
}

/* The receiver has flushed the previous segment by now (XLogWalRcvClose, walreceiver.c), so replay can reach it. Only the
   first call for a segment counts. The checkpointer opens future segments when it recycles old ones. */
static void prepare_write(const char *path, uint64_t number) {
  if (is_process("checkpointer") || !raise_to(&table->newest, number)) return;
  int is_missing = access(path, F_OK) != 0;
  while (!make_space((uint64_t)is_missing) && is_missing && must_wait(number)) {
    raise_to(&table->held, number);
    accept_barrier(); /* the receiver has no file of a relation open, and holds no lock here */
    await_change();
  }
}

/* --- rule 3 */

/* Return the request to send to the agent for a missing segment, or NULL. "need" means that the server cannot continue without it. */
static const char *choose_request(uint64_t number) {
  if (decodes_slot()) return "fetch";
  if (number > load(&table->evicted)) return nullptr;
  return is_process("startup") || is_process("checkpointer") ? "need" : "fetch";
}

/* Lock a segment that is open for reading. Return -1 with ENOENT if it was evicted first. */
static int lock_for_reading(int fd) {
  if (fd < 0) return fd;
  while (flock(fd, LOCK_SH) && errno == EINTR) continue;
  if (!is_deleted(fd)) return fd;
  close(fd);
  errno = ENOENT;
  return -1;
}

static int open_for_reading(int (*next)(const char *, int, ...), const char *path, int flags, uint64_t number) {
  const char *name = path + strlen(WAL), *request;
  int fd = lock_for_reading(next(path, flags));
  for (int left = FETCHES; fd < 0 && errno == ENOENT && left && (request = choose_request(number)); left--) {
    make_space(1);
    if (!ask_agent(table->socket, request, name, NAME_SIZE)) {
      errno = ENOENT;
      return -1;
    }
    fd = lock_for_reading(next(path, flags));
  }
  if (fd >= 0 && is_process("startup")) raise_to(&table->replayed, number);
  if (fd >= 0 && decodes_slot()) note_segment_present(number);
  return fd;
}

#define OPEN(name) \
  int name(const char *path, int flags, ...) { \
    NEXT(name); \
    TAKE_MODE(mode, flags); \
    uint64_t number = flags & O_CREAT ? 0 : parse_path(path); \
    if (number && (flags & O_ACCMODE) == O_RDONLY) return open_for_reading(next, path, flags, number); \
    if (number) prepare_write(path, number); \
    return next(path, flags, mode); \
  }
OPEN(open)
OPEN(open64)
