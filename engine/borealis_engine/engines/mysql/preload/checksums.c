/* Withholds a damaged page from InnoDB, reports it to the agent, and waits for the repair (mysql/damage.py).

   InnoDB would write the page's rows into the server's log, and abort. The check is that of mysql/image_files.py. */
#include "rules.h"

#include <endian.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "../../../volume/fastpath/crc.h"

#define NO_CHECKSUM 0xDEADBEEF /* as in temporary tablespaces */
#define PAUSE_NS 250000000
enum { INNODB_PAGE = 16384, ATTEMPTS = 40 };
enum { NUMBER = 4, LOW_LSN = 20, TYPE = 24, UNCHECKED = 26, BODY = 38, TRAILER = 8 }; /* fil0types.h */
enum { FIRST_TRANSFORMED = 14, LAST_TRANSFORMED = 17 }; /* types of pages that have changed after their checksum */

static uint32_t read_word(const uint8_t *place) {
  uint32_t word;
  memcpy(&word, place, sizeof word);
  return be32toh(word);
}

static int is_damaged(const uint8_t *page, off64_t at) {
  uint32_t checksum = read_word(page), lsn = read_word(page + LOW_LSN), type = read_word(page + TYPE) >> 16;
  if ((off64_t)read_word(page + NUMBER) * INNODB_PAGE != at || !lsn || lsn != read_word(page + INNODB_PAGE - 4)) return 0;
  if (checksum == NO_CHECKSUM || (type >= FIRST_TRANSFORMED && type <= LAST_TRANSFORMED)) return 0;
  uint32_t of_head = borealis_crc32c(page + NUMBER, UNCHECKED - NUMBER, 0);
  return checksum != (of_head ^ borealis_crc32c(page + BODY, INNODB_PAGE - BODY - TRAILER, 0));
}

/* Return the offset of the first damaged page among the bytes that were read at `at`, or -1. */
static off64_t find_damaged(const uint8_t *data, ssize_t size, off64_t at) {
  for (ssize_t page = 0; page + INNODB_PAGE <= size; page += INNODB_PAGE)
    if (is_damaged(data + page, at + page)) return at + page;
  return -1;
}

/* Report a damaged page, and return whether it was reported. The agent repairs only tablespaces that page images have. */
static int report(int fd, off64_t at) {
  char path[PATH_MAX], data[PATH_MAX];
  if (find_path(fd, path) || !getcwd(data, sizeof data) || strncmp(path, data, strlen(data))) return 0;
  const char *name = path + strlen(data);
  if (fnmatch("*.ibd", name, 0) && fnmatch("/undo_*", name, 0) && strcmp(name, "/ibdata1")) return 0;
  return dprintf(STDERR_FILENO, "borealis: wrong checksum in the page at %lld of .%s\n", (long long)at, name) > 0;
}

ssize_t pread64(int fd, void *data, size_t size, off64_t at) {
  NEXT(pread64);
  off64_t reported = -1;
  for (int attempt = 1;; attempt++) {
    ssize_t done = next(fd, data, size, at);
    off64_t damaged = rules ? find_damaged(data, done, at) : -1;
    if (damaged < 0 || attempt == ATTEMPTS || (damaged != reported && !report(fd, damaged))) return done;
    reported = damaged;
    nanosleep(&(struct timespec){.tv_nsec = PAUSE_NS}, nullptr);
  }
}
