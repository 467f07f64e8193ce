/* The map of the pages that an instance has on its disk: shared by the server's processes and the agent
   (borealis_engine/instance/cache/fetching/missing_pages.py, which creates it).

   It lists extents of files, by inode, and has five bits for each of their pages.
   The process that sets the first bit has *claimed* the page: no other one writes it until the second bit marks it as
   *present*. So a page is filled once, and what the server has written is never overwritten.

   The other bits serve eviction. The server marks what it has *written* and *used*, and the agent clears these marks when
   it reads them. Before it evicts pages, it marks them as *leaving*, and waits for all file calls that began earlier to
   return. Later calls wait until that mark is cleared.

   The first extent of a file says how many of its extents are *tracked*. All pages of any other extent are present. A
   tracked extent that has no page on the disk may be *omitted*, so the map's size follows the disk and not the database.

   Only the agent adds and removes extents. A process holds a pointer to one only during a call, and so the agent reuses
   its memory only after the same wait. */
#ifndef BOREALIS_MISSING_MAP_H
#define BOREALIS_MISSING_MAP_H
#include "preload.h"

#include <errno.h>
#include <signal.h>
#include <time.h>

#define MISSING_MAGIC "borealis-pages-8" /* the layout of the map and of questions: change it with map_layout.py */
#define EXTENT_PAGES 1024
#define WORDS (EXTENT_PAGES / 64)
#define PROCESSES 32768 /* twice the highest max_connections */
#define ANSWERS 16384

enum bit { CLAIMED, PRESENT, WRITTEN, USED, LEAVING, BITS };
enum refusal { REFUSES_NOTHING, REFUSES_TEMPORARY, REFUSES_ALL };

struct process {
  uint64_t pid;  /* 0: the entry is free */
  uint64_t call; /* number of the call on a file that is under way, or 0 */
};

/* Extents refer to each other by their place: their index in the map's array, counted from 1. */
struct extent {
  uint64_t inode, number;
  uint64_t next;         /* in its chain of the hash table */
  uint64_t is_touched;   /* it is in the list `touched` */
  uint64_t next_touched; /* in that list */
  uint64_t is_removed;
  uint64_t next_unused; /* in the list `removed` or `unused` */
  uint64_t tracked;     /* in a file's first extent. It rises after an extent was added, and is 0 before any is removed */
  uint64_t bits[BITS * WORDS];
};

struct map {
  char magic[16];
  uint64_t device; /* of all files */
  uint64_t length; /* bytes to map. The file grows up to that with its extents */
  uint64_t chains; /* of the hash table; a power of two */
  uint64_t phase;  /* odd while the map has no extent; it rises when the first one comes and when the last one goes */
  uint64_t evicts; /* whether the disk does not hold all pages */
  uint64_t defers; /* whether files of tables may not be created yet */
  uint64_t users;  /* processes that have loaded the library, not by fork */

  /* Free bytes of the disk (disk_space.c) */
  uint64_t ample;   /* below this, the agent frees space */
  uint64_t reserve; /* below this, writes of pages wait */
  uint64_t least;   /* below this, all writes wait */
  uint64_t refusal; /* which files a process may not enlarge further */

  /* The agent's own */
  uint64_t extents;    /* in the hash table */
  uint64_t places;     /* that were ever used */
  uint64_t removed;    /* list of extents to which a call may still point */
  uint64_t unused;     /* list of free places */
  uint64_t descriptor; /* of the map's file */

  /* These change often */
  uint64_t missing;    /* pages that are not present */
  uint64_t touched;    /* list of extents in which pages were written or filled */
  uint64_t collecting; /* what the agent has taken over of that list */
  uint64_t reads;      /* of files in the map */
  uint64_t misses;     /* waits for the agent's fetch */
  int64_t credit;      /* bytes that may be written before the free space is checked again */
  int64_t noticed_ns;  /* when a process last told the agent of a write */

  char page_socket[128], space_socket[128], file_socket[128];
  char data[1976]; /* the real path of the data directory, and a slash */
  /* Patterns for paths below it; each ends with a zero byte */
  char table_files[512], temporary_files[512], status_files[512];
  struct process processes[PROCESSES];
  uint64_t answered[ANSWERS]; /* hashes of paths that are not deferred (deferred_files.c) */
  uint64_t table[]; /* then the extents */
};

static inline uint64_t get(const uint64_t *word) { return __atomic_load_n(word, __ATOMIC_SEQ_CST); }
static inline void put(uint64_t *word, uint64_t value) { __atomic_store_n(word, value, __ATOMIC_SEQ_CST); }
static inline uint64_t take(uint64_t *word) { return __atomic_exchange_n(word, 0, __ATOMIC_SEQ_CST); }
static inline void drop_bits(uint64_t *word, uint64_t bits) { __atomic_fetch_and(word, ~bits, __ATOMIC_SEQ_CST); }
static inline void nap(void) { nanosleep(&(struct timespec){.tv_nsec = 20000}, nullptr); }
static inline int is_dead(uint64_t pid) { return kill((pid_t)pid, 0) && errno == ESRCH; }

static inline void add_bits(uint64_t *word, uint64_t bits) {
  if (bits & ~get(word)) __atomic_fetch_or(word, bits, __ATOMIC_SEQ_CST);
}

static inline struct extent *extent_at(struct map *map, uint64_t place) {
  return (struct extent *)(map->table + map->chains) + (place - 1);
}

static inline uint64_t place_of(struct map *map, const struct extent *extent) {
  return (uint64_t)(extent - extent_at(map, 1)) + 1;
}

static inline uint64_t *find_chain(struct map *map, uint64_t inode, uint64_t number) {
  return &map->table[((inode + number * 0xC2B2AE3D27D4EB4FULL) * 0x9E3779B97F4A7C15ULL >> 32) & (map->chains - 1)];
}

/* Return an extent of a file, or nullptr if it is not in the map. */
static inline struct extent *find_extent(struct map *map, uint64_t inode, uint64_t number) {
  for (uint64_t place = get(find_chain(map, inode, number)); place;) {
    struct extent *extent = extent_at(map, place);
    if (extent->inode == inode && extent->number == number) return extent;
    place = get(&extent->next);
  }
  return nullptr;
}

/* Return whether an extent is omitted, and set `listed` to it or to NULL. The count is read before and after the search,
   since the agent may be adding or removing extents whose pages are present. */
static inline int is_omitted(struct map *map, uint64_t inode, uint64_t number, struct extent **listed) {
  if ((*listed = find_extent(map, inode, number)) || !number) return 0;
  struct extent *first = find_extent(map, inode, 0);
  if (!first || number >= get(&first->tracked)) return 0;
  *listed = find_extent(map, inode, number);
  return !*listed && number < get(&first->tracked);
}

/* Put an extent into the list that the agent collects, after its bits have changed. */
static inline void touch(struct map *map, struct extent *extent) {
  if (get(&extent->is_touched) || __atomic_exchange_n(&extent->is_touched, 1, __ATOMIC_SEQ_CST)) return;
  uint64_t first = get(&map->touched);
  do extent->next_touched = first;
  while (!__atomic_compare_exchange_n(&map->touched, &first, place_of(map, extent), 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST));
}

/* A walk over the pages [page, end) of a file, word by word: `bits` are the claims, `mask` has the pages that are meant.
   The words of the next bit are WORDS behind `bits`, and so on. It skips the extents that are not tracked, and
   ends early at an omitted one: `page` is then below `end`. */
struct walk {
  struct map *map;
  uint64_t inode, page, end;
  uint64_t first; /* number of the word's first page in the file */
  struct extent *extent;
  uint64_t *bits, mask;
};

static inline struct walk walk_over(struct map *map, uint64_t inode, uint64_t first, uint64_t end) {
  return (struct walk){.map = map, .inode = inode, .page = first, .end = end};
}

static inline int step(struct walk *walk) {
  while (walk->page < walk->end) {
    uint64_t page = walk->page;
    int enters_extent = !walk->extent || page % EXTENT_PAGES == 0;
    if (enters_extent && is_omitted(walk->map, walk->inode, page / EXTENT_PAGES, &walk->extent)) return 0;
    if (!walk->extent) {
      walk->page = (page / EXTENT_PAGES + 1) * EXTENT_PAGES;
      continue;
    }
    walk->bits = walk->extent->bits + page % EXTENT_PAGES / 64;
    walk->first = page / 64 * 64;
    walk->mask = ~0ULL << page % 64;
    if (walk->first + 64 > walk->end) walk->mask &= ~0ULL >> (walk->first + 64 - walk->end);
    walk->page = walk->first + 64;
    return 1;
  }
  return 0;
}

static inline void set_present(struct map *map, uint64_t *bits, uint64_t pages) {
  uint64_t arrived = pages & ~__atomic_fetch_or(&bits[PRESENT * WORDS], pages, __ATOMIC_SEQ_CST);
  if (arrived) __atomic_fetch_sub(&map->missing, __builtin_popcountll(arrived), __ATOMIC_SEQ_CST);
}
#endif
