/* A storage node's answers to GetRanges, as storage.server.pages.answers gives them.

   Invariant: a request is either answered here, or left in the connection for Python. So Python reports every refusal
   and every failure of the disk. Blobs never change, and the reader verifies what it receives. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "ranges.h"
#include "timing.h"

/* Open a blob, and set its size. Return -1 unless `name` is one that the node has. */
static int open_blob(const range_terms *terms, const char *name, uint64_t *size) {
  unsigned slot = 0;
  for (int at = 0; at < BLOB_NAME; at++) {
    int digit = name[at] >= '0' && name[at] <= '9' ? name[at] - '0' : name[at] >= 'a' && name[at] <= 'f' ? name[at] - 'a' + 10 : -1;
    if (digit < 0) return -1;
    if (at < 4) slot = slot * 16 + (unsigned)digit;
  }
  *size = __atomic_load_n((const uint64_t *)terms->sizes + slot % BLOB_SLOTS, __ATOMIC_RELAXED);
  char path[PATH_MAX];
  int length = snprintf(path, sizeof path, "%s/%.2s/%.*s.%" PRIu64, (const char *)terms->folder, name, BLOB_NAME, name, *size);
  return length < (int)sizeof path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
}

/* Return the bytes of all ranges, which the caller frees, and set their size. NULL if any cannot be read. */
static uint8_t *read_ranges(int fd, uint64_t blob_size, const uint8_t *ranges, size_t count, size_t *size) {
  const uint8_t *end = ranges + count * RANGE_SIZE;
  *size = 0;
  for (const uint8_t *range = ranges; range < end; range += RANGE_SIZE) {
    uint64_t offset = be64(range), length = be32(range + 8);
    if (offset > blob_size || length > blob_size - offset || (*size += length) > FRAME_PIECE) return nullptr;
  }
  /* so the disk reads them in parallel */
  for (const uint8_t *range = ranges + RANGE_SIZE; range < end; range += RANGE_SIZE)
    posix_fadvise(fd, (off_t)be64(range), be32(range + 8), POSIX_FADV_WILLNEED);
  uint8_t *data = malloc(*size + 1), *at = data;
  for (const uint8_t *range = ranges; data && range < end; at += be32(range + 8), range += RANGE_SIZE) {
    if (pread(fd, at, be32(range + 8), (off_t)be64(range)) == (ssize_t)be32(range + 8)) continue;
    free(data);
    return nullptr;
  }
  return data;
}

/* Answer a whole frame of GetRanges. Return 0 if it is left to Python; otherwise `sent` is that of `wire_send`. */
static int answer(wire *w, const range_terms *terms, const uint8_t *frame, size_t size, int *sent) {
  if (size < RANGES_LIST || !frame_is_intact(frame, size) || be32(frame + RANGES_TEXT) != BLOB_NAME) return 0;
  if (be32(frame + FRAME_GENERATION) != terms->generation || memcmp(frame + FRAME_RECIPIENT, terms->member, 16)) return 0;
  size_t count = be32(frame + RANGES_COUNT), length;
  uint64_t blob_size;
  if (size != RANGES_LIST + count * RANGE_SIZE) return 0;
  int fd = open_blob(terms, (const char *)frame + RANGES_NAME, &blob_size);
  if (fd < 0) return 0;
  uint8_t *data = read_ranges(fd, blob_size, frame + RANGES_LIST, count, &length), head[BLOB_DATA_BYTES] = {0};
  close(fd);
  if (!data) return 0;
  put64(head + BLOB_DATA_SIZE, blob_size);
  head[BLOB_DATA_LAST] = 1;
  memcpy(head + BLOB_DATA_HEAD, frame + RANGES_TEXT, 4 + BLOB_NAME);
  frame_begin(head, BLOB_DATA, terms->generation, terms->member);
  frame_seal(head, sizeof head, data, length);
  *sent = wire_send(w, head, sizeof head, data, length, 0, -1);
  free(data);
  return 1;
}

int ranges_serve(wire *w, const range_terms *terms) {
  for (;;) {
    size_t have;
    const uint8_t *data = wire_bytes(w, &have);
    size_t size = frame_size(data, have, GET_RANGES);
    if (have >= FRAME_CRC && (!size || size > RANGES_LARGEST || monotonic() > terms->until)) return 1;
    int code;
    if (!size || have < size) code = wire_receive(w);
    else if (answer(w, terms, data, size, &code)) wire_take(w, size);
    else return 1;
    if (code != 1) return code;
  }
}
