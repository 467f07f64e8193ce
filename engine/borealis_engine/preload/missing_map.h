/* The map of the pages that a lazily attached instance does not have on its disk: shared by the server's processes and
   the agent (borealis_engine/images/lazy/missing_pages.py, which creates it).

   It lists extents of files, by inode, and has two bits for each of their pages. Whoever sets the first one has *claimed*
   the page: nobody else writes it until the second one says that it is *present*. So a page is filled once, and what
   the server has written is never overwritten.

   If the disk is smaller than the database, the agent also takes pages away again (evicts them). Two more bits say which:
   those that the server has *written* stay for ever, and those that it has *used* lately stay for now. Before the agent
   takes any, it locks their extent, and waits until all calls have ended that began before. Later calls wait for the lock. */
#ifndef BOREALIS_MISSING_MAP_H
#define BOREALIS_MISSING_MAP_H
#include "preload.h"

#include <errno.h>
#include <signal.h>
#include <time.h>

#define MISSING_MAGIC "borealis-pages-3" /* the layout of the map and of questions: change it with missing_pages.py */
#define EXTENT_PAGES 1024
#define WORDS (EXTENT_PAGES / 64)
#define PROCESSES 2048 /* more processes and threads than a server ever has here */

enum bit { CLAIMED, PRESENT, WRITTEN, USED }; /* the last two are there only if pages are evicted */

struct process {
  uint64_t pid;  /* 0: the entry is free */
  uint64_t call; /* number of the call on a file that is under way, or 0 */
  char rest[48]; /* a cache line for each */
};

struct slot {
  uint64_t inode; /* 0: the slot is free */
  uint32_t extent, place; /* number of the extent in its file, and of its bits */
};

struct map {
  char magic[16];
  uint64_t device;  /* of all files */
  uint64_t slots;   /* of the hash table; a power of two */
  uint64_t extents; /* that are in the map */
  uint64_t evicts;  /* whether pages are taken away */
  uint64_t missing; /* pages that are not present */
  uint64_t users;   /* processes that have loaded the library, not by fork */
  uint64_t locked;  /* place + 1 of the extent that the agent has to itself, or 0 */
  char socket[108];
  char rest[4096 - 180];
  struct process processes[PROCESSES];
  struct slot table[]; /* then the bits of each extent */
};

static inline uint64_t get(const uint64_t *word) { return __atomic_load_n(word, __ATOMIC_ACQUIRE); }
static inline void add_bits(uint64_t *word, uint64_t bits) { __atomic_fetch_or(word, bits, __ATOMIC_ACQ_REL); }
static inline void drop_bits(uint64_t *word, uint64_t bits) { __atomic_fetch_and(word, ~bits, __ATOMIC_ACQ_REL); }
static inline void nap(void) { nanosleep(&(struct timespec){.tv_nsec = 20000}, NULL); }
static inline int is_dead(uint64_t pid) { return kill((pid_t)pid, 0) && errno == ESRCH; }

/* The words with the claims of an extent; those of the next bit are WORDS behind them, and so on. */
static inline uint64_t *find_bits(struct map *map, uint64_t place) {
  return (uint64_t *)(map->table + map->slots) + place * WORDS * (map->evicts ? 4 : 2);
}

/* Return the slot of an extent, or the free one where it would be. */
static inline struct slot *find_slot(struct map *map, uint64_t inode, uint64_t extent) {
  uint64_t mask = map->slots - 1, at = ((inode + extent * 0xC2B2AE3D27D4EB4FULL) * 0x9E3779B97F4A7C15ULL >> 32) & mask;
  for (uint64_t found; (found = get(&map->table[at].inode)); at = (at + 1) & mask)
    if (found == inode && map->table[at].extent == extent) break;
  return &map->table[at];
}

/* A walk over the pages [page, end) of a file, word by word: `bits` are the claims, `mask` has the pages that are meant.
   Pages of extents that are not in the map are present, and left out. */
struct walk {
  struct map *map;
  uint64_t inode, page, end;
  uint64_t first; /* number of the word's first page in the file */
  uint64_t *bits, mask, place;
};

static inline struct walk walk_over(struct map *map, uint64_t inode, uint64_t first, uint64_t end) {
  return (struct walk){.map = map, .inode = inode, .page = first, .end = end};
}

static inline int step(struct walk *walk) {
  while (walk->page < walk->end) {
    uint64_t page = walk->page, extent = page / EXTENT_PAGES;
    if (!walk->bits || page % EXTENT_PAGES == 0) {
      struct slot *slot = find_slot(walk->map, walk->inode, extent);
      walk->bits = NULL;
      if (!slot->inode) {
        walk->page = (extent + 1) * EXTENT_PAGES;
        continue;
      }
      walk->place = slot->place;
    }
    walk->bits = find_bits(walk->map, walk->place) + page % EXTENT_PAGES / 64;
    walk->first = page / 64 * 64;
    walk->mask = ~0ULL << page % 64;
    if (walk->first + 64 > walk->end) walk->mask &= ~0ULL >> (walk->first + 64 - walk->end);
    walk->page = walk->first + 64;
    return 1;
  }
  return 0;
}

static inline void set_present(struct map *map, uint64_t *bits, uint64_t pages) {
  uint64_t before = __atomic_fetch_or(&bits[PRESENT * WORDS], pages, __ATOMIC_ACQ_REL);
  __atomic_fetch_sub(&map->missing, __builtin_popcountll(pages & ~before), __ATOMIC_ACQ_REL);
}
#endif
