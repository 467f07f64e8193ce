/* The agent's side of the map. The agent loads this library with dlopen, so it wraps no calls there.

   One thread at a time adds, removes, collects or evicts. Any number of others add files that have no name yet, list omitted
   extents, fill pages and read bits meanwhile, beside the server's processes.
   A function that returns a number returns minus errno if it fails. */
#include "missing_map.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#define MAX_NAPS 2000 /* a fifth of a second, for which calls on leaving pages may have to wait */
#define GROWTH 256    /* extents by which the map's file grows */

/* Some pages of an extent. */
struct pages {
  uint64_t inode, number;
  uint64_t bits[WORDS];
};

static pthread_rwlock_t looking = PTHREAD_RWLOCK_INITIALIZER; /* read-locked while an agent thread points to extents */
static pthread_mutex_t listing = PTHREAD_MUTEX_INITIALIZER;   /* guards the chains, the free places, and `tracked` */

/* Wait for the server's running file calls to return. Return -EBUSY if one takes too long.
   They are all listed first. Otherwise each busy process would add a wait for a call that has begun meanwhile. */
static long await_calls(struct map *map) {
  struct {
    struct process *process;
    uint64_t call;
  } *running = malloc(PROCESSES * sizeof *running);
  if (!running) return -ENOMEM;
  size_t count = 0;
  for (struct process *each = map->processes; each < map->processes + PROCESSES; each++)
    if ((running[count].call = get(&each->call))) running[count++].process = each;
  for (int naps = 0; count && naps < MAX_NAPS;) {
    struct process *last = running[count - 1].process;
    if (get(&last->call) != running[count - 1].call || is_dead(get(&last->pid))) {
      count--;
    } else {
      nap();
      naps++;
    }
  }
  free(running);
  return count ? -EBUSY : 0;
}

/* --- extents */

/* Allocate a place for an extent. The file is preallocated: writing to a hole on a full disk would raise SIGBUS. */
static long find_place(struct map *map) {
  uint64_t place = map->unused;
  if (place) {
    map->unused = extent_at(map, place)->next_unused;
    return (long)place;
  }
  if (map->places % GROWTH == 0) {
    uint64_t start = (uint64_t)((char *)extent_at(map, map->places + 1) - (char *)map);
    uint64_t size = GROWTH * sizeof(struct extent);
    int error = start + size > map->length ? ENOSPC : posix_fallocate((int)map->descriptor, (off_t)start, (off_t)size);
    if (error) return -error;
  }
  return (long)++map->places;
}

static uint64_t below(uint64_t count, uint64_t first) { /* the pages of the word at `first` that are below `count` */
  if (count <= first) return 0;
  return count - first >= 64 ? ~0ULL : (1ULL << (count - first)) - 1;
}

/* Put an extent into its chain. The first `absent` pages of its file are missing, and all others count as written. */
static long link_extent(struct map *map, uint64_t inode, uint64_t number, uint64_t absent) {
  long place = find_place(map);
  if (place < 0) return place;
  struct extent *extent = extent_at(map, (uint64_t)place);
  uint64_t *chain = find_chain(map, inode, number);
  *extent = (struct extent){.inode = inode, .number = number, .next = get(chain)};
  for (uint64_t word = 0; word < WORDS; word++) {
    uint64_t gone = below(absent, number * EXTENT_PAGES + word * 64);
    extent->bits[CLAIMED * WORDS + word] = extent->bits[PRESENT * WORDS + word] = ~gone;
    extent->bits[WRITTEN * WORDS + word] = ~gone;
  }
  if (!map->extents++) put(&map->phase, map->phase + 1);
  put(chain, (uint64_t)place);
  if (absent < (number + 1) * EXTENT_PAGES) touch(map, extent);
  return 0;
}

static void unlink_extent(struct map *map, struct extent *extent) {
  uint64_t *link = find_chain(map, extent->inode, extent->number);
  while (*link != place_of(map, extent)) link = &extent_at(map, *link)->next;
  put(link, extent->next);
  extent->is_removed = 1;
  extent->next_unused = map->removed;
  map->removed = place_of(map, extent);
  if (!--map->extents) put(&map->phase, map->phase + 1);
}

static long track(struct map *map, uint64_t inode, uint64_t count, uint64_t absent) {
  long error = find_extent(map, inode, 0) ? 0 : link_extent(map, inode, 0, absent);
  if (error) return error;
  struct extent *first = find_extent(map, inode, 0);
  if (!first->tracked) {
    __atomic_fetch_add(&map->missing, absent, __ATOMIC_SEQ_CST);
    put(&first->tracked, absent > EXTENT_PAGES ? absent / EXTENT_PAGES : 1);
  }
  while (first->tracked < count) {
    if ((error = link_extent(map, inode, first->tracked, absent))) return error;
    put(&first->tracked, first->tracked + 1);
  }
  return 0;
}

/* Track the first `count` extents of a file. Its first `absent` pages are missing, and all others that are new to the map
   count as written. Only a file that no server has opened may have missing ones. */
long borealis_add(struct map *map, uint64_t inode, uint64_t count, uint64_t absent) {
  pthread_mutex_lock(&listing);
  long error = track(map, inode, count, absent);
  pthread_mutex_unlock(&listing);
  return error;
}

/* List the omitted extents of `count` pages of a file, so that these can be claimed. */
long borealis_list(struct map *map, uint64_t inode, uint64_t from, uint64_t count) {
  long error = 0;
  struct extent *listed;
  pthread_mutex_lock(&listing);
  for (uint64_t number = from / EXTENT_PAGES; !error && number * EXTENT_PAGES < from + count; number++)
    if (is_omitted(map, inode, number, &listed)) error = link_extent(map, inode, number, UINT64_MAX);
  pthread_mutex_unlock(&listing);
  return error;
}

/* Remove all extents of a file, which nobody has open or which has no missing page. */
long borealis_remove(struct map *map, uint64_t inode) {
  pthread_mutex_lock(&listing);
  struct extent *first = find_extent(map, inode, 0);
  uint64_t count = first ? take(&first->tracked) : 0;
  for (uint64_t number = 0; number < count; number++) {
    struct extent *extent = find_extent(map, inode, number);
    if (!extent) {
      __atomic_fetch_sub(&map->missing, EXTENT_PAGES, __ATOMIC_SEQ_CST);
      continue;
    }
    unlink_extent(map, extent);
    for (uint64_t word = 0; word < WORDS; word++) set_present(map, extent->bits + word, ~0ULL);
  }
  pthread_mutex_unlock(&listing);
  return 0;
}

/* Free the places of removed extents, except those that `borealis_collect` has yet to pass. */
long borealis_recycle(struct map *map) {
  if (!map->removed) return 0;
  long error = await_calls(map);
  if (error) return error;
  pthread_rwlock_wrlock(&looking);
  pthread_rwlock_unlock(&looking);
  pthread_mutex_lock(&listing);
  for (uint64_t *link = &map->removed; *link;) {
    struct extent *extent = extent_at(map, *link);
    if (get(&extent->is_touched)) {
      link = &extent->next_unused;
      continue;
    }
    *link = extent->next_unused;
    extent->next_unused = map->unused;
    map->unused = place_of(map, extent);
  }
  pthread_mutex_unlock(&listing);
  return 0;
}

/* --- bits */

/* Copy one kind of bits of an extent. An omitted one has none of them, and one that is not tracked has all. */
long borealis_read_bits(struct map *map, uint64_t inode, uint64_t number, uint64_t bit, uint64_t *pages) {
  pthread_rwlock_rdlock(&looking);
  struct extent *extent;
  uint64_t otherwise = is_omitted(map, inode, number, &extent) ? 0 : ~0ULL;
  for (uint64_t word = 0; word < WORDS; word++) pages[word] = extent ? get(&extent->bits[bit * WORDS + word]) : otherwise;
  pthread_rwlock_unlock(&looking);
  return 0;
}

/* Write into `pages` a bit for each page of an extent that nobody has claimed. */
void borealis_unclaimed(struct map *map, uint64_t inode, uint64_t number, uint64_t *pages) {
  borealis_read_bits(map, inode, number, CLAIMED, pages);
  for (uint64_t word = 0; word < WORDS; word++) pages[word] = ~pages[word];
}

/* Write into `pages` those of an extent that were used since the last call. */
long borealis_take_used(struct map *map, uint64_t inode, uint64_t number, uint64_t *pages) {
  struct extent *extent = find_extent(map, inode, number);
  for (uint64_t word = 0; word < WORDS; word++) pages[word] = extent ? take(&extent->bits[USED * WORDS + word]) : ~0ULL;
  return 0;
}

/* Describe up to `most` touched extents, each with the pages that were written since it was last described. Return their
   number, which is less than `most` at the end of the list. The next call takes over what was touched meanwhile. */
long borealis_collect(struct map *map, struct pages *found, uint64_t most) {
  uint64_t count = 0;
  if (!map->collecting) map->collecting = take(&map->touched);
  while (map->collecting && count < most) {
    struct extent *extent = extent_at(map, map->collecting);
    map->collecting = extent->next_touched;
    put(&extent->is_touched, 0);
    if (extent->is_removed) continue;
    struct pages *pages = &found[count++];
    pages->inode = extent->inode;
    pages->number = extent->number;
    for (uint64_t word = 0; word < WORDS; word++) pages->bits[word] = take(&extent->bits[WRITTEN * WORDS + word]);
  }
  return (long)count;
}

/* Release the pages that a killed process had claimed or was evicting. No other process may be using the map. */
long borealis_drop_claims(struct map *map) {
  for (uint64_t place = 1; place <= map->places; place++) {
    uint64_t *bits = extent_at(map, place)->bits;
    memcpy(bits + CLAIMED * WORDS, bits + PRESENT * WORDS, WORDS * sizeof *bits);
    memset(bits + LEAVING * WORDS, 0, WORDS * sizeof *bits);
  }
  return 0;
}

/* --- pages */

typedef long (*on_run)(int fd, uint64_t first, uint64_t count, const void *given);

/* Call `act` for each stretch of pages of a word whose first page is `first`. Return 0, or the first error. */
static long each_run(uint64_t pages, uint64_t first, int fd, on_run act, const void *given) {
  for (uint64_t left = pages; left;) {
    unsigned at = __builtin_ctzll(left), run = ~(left >> at) ? __builtin_ctzll(~(left >> at)) : 64;
    long error = act(fd, first + at, run, given);
    if (error) return error;
    left &= ~((run == 64 ? ~0ULL : (1ULL << run) - 1) << at);
  }
  return 0;
}

struct content {
  const char *pages;
  uint64_t from; /* number of the first one in the file */
};

static long write_run(int fd, uint64_t first, uint64_t count, const void *given) {
  const struct content *content = given;
  ssize_t done = pwrite(fd, content->pages + (first - content->from) * PAGE, count * PAGE, (off_t)(first * PAGE));
  if (done < 0) return -errno;
  return done == (ssize_t)(count * PAGE) ? 0 : -ENOSPC;
}

/* Write those pages of `content` into a file that nobody has claimed. `from` is the number of the first one in the
   file, which `fd` has open. Return the number of pages written. */
long borealis_fill(struct map *map, uint64_t inode, int fd, uint64_t from, uint64_t count, const char *content) {
  long filled = borealis_list(map, inode, from, count);
  if (filled < 0) return filled;
  pthread_rwlock_rdlock(&looking);
  for (struct walk walk = walk_over(map, inode, from, from + count); step(&walk);) {
    uint64_t ours = walk.mask & ~__atomic_fetch_or(walk.bits, walk.mask, __ATOMIC_SEQ_CST);
    long error = each_run(ours, walk.first, fd, write_run, &(struct content){content, from});
    if (error) {
      drop_bits(walk.bits, ours);
      filled = error;
      break;
    }
    add_bits(walk.bits + USED * WORDS, ours); /* the requesting process has yet to read them */
    set_present(map, walk.bits, ours);
    touch(map, walk.extent);
    filled += __builtin_popcountll(ours);
  }
  pthread_rwlock_unlock(&looking);
  return filled;
}

static long punch_run(int fd, uint64_t first, uint64_t count, const void *given) {
  (void)given;
  int mode = FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
  return fallocate(fd, mode, (off_t)(first * PAGE), (off_t)(count * PAGE)) ? -errno : 0;
}

/* Evict the leaving pages of an extent that no call has written or used. Return their number. */
static long punch(struct map *map, struct extent *extent, int fd) {
  long taken = 0;
  for (uint64_t word = 0; word < WORDS; word++) {
    uint64_t *bits = extent->bits + word;
    uint64_t pages = get(bits + LEAVING * WORDS) & get(bits + PRESENT * WORDS);
    pages &= ~get(bits + WRITTEN * WORDS) & ~get(bits + USED * WORDS);
    long error = each_run(pages, extent->number * EXTENT_PAGES + word * 64, fd, punch_run, nullptr);
    /* After an error some may be holes, so all of them have to be fetched again. */
    __atomic_fetch_add(&map->missing, __builtin_popcountll(pages), __ATOMIC_SEQ_CST);
    drop_bits(bits + PRESENT * WORDS, pages);
    drop_bits(bits + CLAIMED * WORDS, pages);
    put(bits + LEAVING * WORDS, 0);
    if (error) return error;
    taken += __builtin_popcountll(pages);
  }
  return taken;
}

static void mark_leaving(struct map *map, const struct pages *pages, uint64_t mask) {
  struct extent *extent = find_extent(map, pages->inode, pages->number);
  for (uint64_t word = 0; extent && word < WORDS; word++) put(&extent->bits[LEAVING * WORDS + word], pages->bits[word] & mask);
}

/* Return an extent if it could be omitted at this moment, or nullptr. */
static struct extent *find_vacant(struct map *map, const struct pages *pages) {
  struct extent *extent = pages->number ? find_extent(map, pages->inode, pages->number) : nullptr;
  for (uint64_t word = 0; extent && word < WORDS; word++)
    if (get(&extent->bits[CLAIMED * WORDS + word])) return nullptr;
  return extent;
}

static void mark_all_leaving(struct extent *extent, uint64_t mask) {
  for (uint64_t word = 0; word < WORDS; word++) put(&extent->bits[LEAVING * WORDS + word], mask);
}

/* Omit those of the extents that have lost their last page. Each keeps its marks, so that a call which still points to it
   claims nothing there, and searches again. If a call takes long, they stay listed, which only costs their places. */
static void omit_vacant(struct map *map, const struct pages *wanted, uint64_t count) {
  int has_marked = 0;
  for (uint64_t at = 0; at < count; at++) {
    struct extent *extent = find_vacant(map, &wanted[at]);
    if (extent) mark_all_leaving(extent, ~0ULL);
    has_marked |= extent != nullptr;
  }
  int have_calls_ended = has_marked && !await_calls(map);
  pthread_mutex_lock(&listing);
  for (uint64_t at = 0; at < count; at++) {
    struct extent *extent = find_extent(map, wanted[at].inode, wanted[at].number);
    if (!extent || !get(&extent->bits[LEAVING * WORDS])) continue;
    if (have_calls_ended && find_vacant(map, &wanted[at])) unlink_extent(map, extent);
    else mark_all_leaving(extent, 0);
  }
  pthread_mutex_unlock(&listing);
}

/* Whether punching a hole first writes its dirty pages, and waits for them (xfs_flush_unmap_range, ext4_punch_hole). */
static int flushes_before_punch(int fd) {
  struct statfs system;
  struct utsname kernel;
  if (fstatfs(fd, &system) || uname(&kernel)) return 0;
  return system.f_type == XFS_SUPER_MAGIC || (system.f_type == EXT4_SUPER_MAGIC && strverscmp(kernel.release, "6.15") < 0);
}

static long sync_run(int fd, uint64_t first, uint64_t count, const void *flags) {
  return sync_file_range(fd, (off_t)(first * PAGE), (off_t)(count * PAGE), *(const unsigned *)flags) ? -errno : 0;
}

static long sync_pages(const struct pages *wanted, const int *fds, uint64_t count, unsigned flags) {
  long error = 0;
  for (uint64_t at = 0; at < count; at++)
    for (uint64_t word = 0; word < WORDS && !error; word++)
      error = each_run(wanted[at].bits[word], wanted[at].number * EXTENT_PAGES + word * 64, fds[at], sync_run, &flags);
  return error;
}

/* Make those writes concurrently, and before sessions have to wait for the pages. */
static long write_back(const struct pages *wanted, const int *fds, uint64_t count) {
  if (!count || !flushes_before_punch(fds[0])) return 0;
  long error = sync_pages(wanted, fds, count, SYNC_FILE_RANGE_WRITE);
  return error ? error : sync_pages(wanted, fds, count, SYNC_FILE_RANGE_WAIT_BEFORE);
}

/* Evict pages of `count` extents of the map, whose files are open as `fds`. The caller has a copy of each page as it was
   at the last `borealis_collect`, and fills none meanwhile. Pages stay that were written since then, or used since the
   last `borealis_take_used`. Return the number of evicted pages; -EBUSY is worth another attempt. */
long borealis_evict(struct map *map, const struct pages *wanted, const int *fds, uint64_t count) {
  long error = write_back(wanted, fds, count);
  if (error) return error;
  for (uint64_t at = 0; at < count; at++) mark_leaving(map, &wanted[at], ~0ULL);
  long taken = await_calls(map);
  for (uint64_t at = 0; at < count; at++) {
    struct extent *extent = find_extent(map, wanted[at].inode, wanted[at].number);
    long done = extent && taken >= 0 ? punch(map, extent, fds[at]) : 0;
    taken = done < 0 ? done : taken + done;
    mark_leaving(map, &wanted[at], 0);
  }
  if (taken > 0) omit_vacant(map, wanted, count);
  return taken;
}
