/* What page_fetch.c and page_faults.c share. */
#ifndef BOREALIS_PAGE_FETCH_H
#define BOREALIS_PAGE_FETCH_H

#include "fastpath.h"

/* Set a bit for each page of an extent that is neither on the disk nor being written. */
static inline void find_missing(const page_terms *terms, const page_extent *extent, uint64_t pages[PAGE_WORDS]) {
  ((void (*)(void *, uint64_t, uint64_t, uint64_t *))terms->unclaimed)(terms->map, extent->inode, extent->number, pages);
}

#endif
