/* Fetches pages of an image and stores them in their files, as images.lazy.page_reader and page_faults do.

   Invariant: a page is stored only if its chunk has the checksum of the layer's table, and is authentic if the image is
   encrypted. Each call asks one storage node for a blob, once. Python repeats whatever has failed, and reports errors. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <zstd.h>

#include "page_fetch.h"
#include "ranges.h"
#include "timing.h"

#define CHUNK_BYTES (CHUNK_PAGES * IMAGE_PAGE)
#define PACKED_BYTES (ZSTD_COMPRESSBOUND(CHUNK_BYTES) + SEAL_OVERHEAD) /* of a stored chunk, at most */
#define ANSWER_BYTES (FRAME_PIECE / 4) /* asked for at once; they stay in the processor's cache until they are unpacked */
#define TABLE UINT32_MAX /* in place of a chunk's number: the table of its layer */

typedef long (*fill_pages)(void *map, uint64_t inode, int fd, uint64_t from, uint64_t count, const void *content);

typedef struct {
  double answer_s;
  ZSTD_DCtx *zstd;
  EVP_CIPHER_CTX *cipher;
  const page_extent *opened; /* whose file `fd` is; NULL between calls */
  int fd;
  uint8_t request[RANGES_LARGEST], plain[PACKED_BYTES], content[CHUNK_BYTES];
} scratch;

typedef struct {
  const page_want *want;
  page_layer *layer;
  uint64_t offset;
  uint32_t size, crc, number; /* the last: in its layer, or TABLE */
} chunk;

void *pages_scratch_new(double answer_s) {
  scratch *s = malloc(sizeof *s);
  if (s == NULL) return NULL;
  s->answer_s = answer_s, s->zstd = ZSTD_createDCtx(), s->cipher = EVP_CIPHER_CTX_new(), s->opened = NULL;
  if (s->zstd && s->cipher && EVP_DecryptInit_ex(s->cipher, EVP_aes_256_gcm(), NULL, NULL, NULL) == 1) return s;
  pages_scratch_free(s);
  return NULL;
}

void pages_scratch_free(void *given) {
  scratch *s = given;
  ZSTD_freeDCtx(s->zstd);
  EVP_CIPHER_CTX_free(s->cipher);
  free(s);
}

/* --- which chunks */

static int has(const uint64_t *pages, unsigned page) { return pages[page / 64] >> page % 64 & 1; }
static uint32_t le32(const uint8_t *p) { uint32_t v; memcpy(&v, p, 4); return le32toh(v); }

/* Each appends what has to be read of a layer, and returns the new end; NULL if Python has to choose its storage node. */
typedef chunk *(*add_parts)(chunk *end, const page_want *want, page_layer *layer, double now);

static int has_table(const page_layer *layer) { return __atomic_load_n(&layer->has_table, __ATOMIC_ACQUIRE) != 0; }

static chunk *add_table(chunk *end, const page_want *want, page_layer *layer, double now) {
  uint64_t wanted = 0;
  for (int word = 0; word < PAGE_WORDS; word++) wanted |= want->pages[word] & layer->live[word];
  if (!wanted || has_table(layer)) return end;
  if (now > ((const blob_source *)layer->source)->until) return NULL;
  *end = (chunk){want, layer, layer->offset - layer->table_size, (uint32_t)layer->table_size, (uint32_t)layer->table_crc, TABLE};
  return end + 1;
}

static chunk *add_chunks(chunk *end, const page_want *want, page_layer *layer, double now) {
  const uint8_t *table = has_table(layer) ? layer->table : NULL;
  uint64_t offset = layer->offset;
  unsigned before = 0, at = 0, next = 0; /* pages in earlier words, the chunk at `offset`, the first one not added */
  for (int word = 0; word < PAGE_WORDS; before += (unsigned)__builtin_popcountll(layer->pages[word++])) {
    for (uint64_t left = want->pages[word] & layer->live[word]; left; left &= left - 1) {
      unsigned number = (before + (unsigned)__builtin_popcountll(layer->pages[word] & ((left & -left) - 1))) / layer->chunk_pages;
      if (number < next) continue;
      if (!table || now > ((const blob_source *)layer->source)->until) return NULL;
      for (; at < number; at++) offset += le32(table + 8 * at);
      *end = (chunk){want, layer, offset, .size = le32(table + 8 * at), .crc = le32(table + 8 * at + 4), .number = number};
      if (end++->size > PACKED_BYTES) return NULL;
      next = number + 1;
    }
  }
  return end;
}

static int by_place(const void *one, const void *other) {
  const chunk *a = one, *b = other;
  uintptr_t ours = (uintptr_t)a->layer->source, theirs = (uintptr_t)b->layer->source;
  return ours != theirs ? (ours > theirs) - (ours < theirs) : (a->offset > b->offset) - (a->offset < b->offset);
}

/* Set the numbers that a chunk's pages have in their extent, and return how many it has. */
static unsigned list_pages(const chunk *c, unsigned pages[CHUNK_PAGES]) {
  unsigned most = (unsigned)c->layer->chunk_pages;
  unsigned skip = c->number * most, count = 0;
  for (unsigned word = 0; word < PAGE_WORDS && count < most; word++) {
    uint64_t left = c->layer->pages[word];
    if (skip >= (unsigned)__builtin_popcountll(left)) skip -= (unsigned)__builtin_popcountll(left), left = 0;
    for (; left && count < most; left &= left - 1)
      if (skip) skip--;
      else pages[count++] = word * 64 + (unsigned)__builtin_ctzll(left);
  }
  return count;
}

/* --- from the bytes of a chunk to the file */

/* Decrypt as images.blob_cipher does, into `plain`. Return the size, or 0 if the chunk is not authentic. */
static size_t decrypt(scratch *s, const chunk *c, const uint8_t *data) {
  const page_extent *extent = c->want->extent;
  const blob_source *source = c->layer->source;
  char place[PATH_MAX + 64];
  int size = (int)c->size - SEAL_OVERHEAD, done;
  int length = snprintf(place, sizeof place, "chunk %u of extent %" PRIu64 " of %s", c->number, extent->number, (const char *)extent->path);
  int is_authentic =
      size > 0 && length < (int)sizeof place && EVP_DecryptInit_ex(s->cipher, NULL, NULL, source->key, data) == 1 &&
      EVP_DecryptUpdate(s->cipher, NULL, &done, (const uint8_t *)place, length) == 1 &&
      EVP_DecryptUpdate(s->cipher, s->plain, &done, data + SEAL_NONCE, size) == 1 &&
      EVP_CIPHER_CTX_ctrl(s->cipher, EVP_CTRL_GCM_SET_TAG, SEAL_OVERHEAD - SEAL_NONCE, (void *)(data + SEAL_NONCE + size)) == 1 &&
      EVP_DecryptFinal_ex(s->cipher, s->plain + size, &done) == 1;
  return is_authentic ? (size_t)size : 0;
}

static void close_file(scratch *s) {
  if (s->opened && s->fd >= 0) close(s->fd);
  s->opened = NULL;
}

/* Store `count` pages from `page` on. Return 0 if the file does not take them. */
static int store(const page_terms *terms, scratch *s, const page_want *want, unsigned page, unsigned count, const uint8_t *content) {
  const page_extent *extent = want->extent;
  if (want->content) {
    unsigned first = 0;
    while (!has(want->pages, first)) first++;
    memcpy((uint8_t *)want->content + (size_t)(page - first) * IMAGE_PAGE, content, (size_t)count * IMAGE_PAGE);
    return 1;
  }
  if (s->opened != extent) {
    close_file(s);
    s->fd = open(extent->file, O_RDWR | O_CLOEXEC), s->opened = extent;
  }
  uint64_t from = extent->number * PAGE_WORDS * 64 + page;
  return s->fd >= 0 && ((fill_pages)terms->fill)(terms->map, extent->inode, s->fd, from, count, content) >= 0;
}

static int is_kept(const chunk *c, unsigned page) {
  return has(c->layer->live, page) && (has(c->want->pages, page) || !(c->want->exactly || c->want->content));
}

static int unpack(const page_terms *terms, scratch *s, const chunk *c, const uint8_t *data) {
  unsigned pages[CHUNK_PAGES], count = list_pages(c, pages);
  size_t size = c->size;
  if (borealis_crc32c(data, size, 0) != c->crc) return PAGES_REFUSED;
  if (((const blob_source *)c->layer->source)->encrypted) size = decrypt(s, c, data), data = s->plain;
  if (ZSTD_decompressDCtx(s->zstd, s->content, CHUNK_BYTES, data, size) != (size_t)count * IMAGE_PAGE) return PAGES_REFUSED;
  for (unsigned begin = 0, end = 1; begin < count; begin = end++) {
    if (!is_kept(c, pages[begin])) continue;
    while (end < count && pages[end] == pages[end - 1] + 1 && is_kept(c, pages[end])) end++;
    if (!store(terms, s, c->want, pages[begin], end - begin, s->content + (size_t)begin * IMAGE_PAGE)) return PAGES_OTHER;
  }
  return PAGES_DONE;
}

static int keep_table(const chunk *c, const uint8_t *data) {
  static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* another thread may have read it too */
  if (borealis_crc32c(data, c->size, 0) != c->crc) return PAGES_REFUSED;
  pthread_mutex_lock(&lock);
  if (!has_table(c->layer)) memcpy(c->layer->table, data, c->size);
  __atomic_store_n(&c->layer->has_table, 1, __ATOMIC_RELEASE);
  pthread_mutex_unlock(&lock);
  return PAGES_DONE;
}

/* --- the storage node */

/* Send a request for the first of the chunks [first, end), as many as fit. Return their end, or NULL if that fails. */
static const chunk *ask(wire *w, scratch *s, const chunk *first, const chunk *end, size_t *bytes) {
  const blob_source *source = first->layer->source;
  const chunk *c = first;
  size_t size = RANGES_LIST;
  for (*bytes = 0; c < end && c->layer->source == source && *bytes < ANSWER_BYTES && size < RANGES_LARGEST; c++) {
    if (c > first && c->offset == c[-1].offset + c[-1].size) {
      put32(s->request + size - 4, be32(s->request + size - 4) + c->size);
    } else {
      put64(s->request + size, c->offset), put32(s->request + size + 8, c->size);
      size += RANGE_SIZE;
    }
    *bytes += c->size;
  }
  frame_begin(s->request, GET_RANGES, source->generation, source->sender);
  memcpy(s->request + FRAME_RECIPIENT, source->recipient, 16);
  put32(s->request + RANGES_TEXT, BLOB_NAME);
  memcpy(s->request + RANGES_NAME, source->name, BLOB_NAME);
  put32(s->request + RANGES_COUNT, (uint32_t)((size - RANGES_LIST) / RANGE_SIZE));
  frame_seal(s->request, size, NULL, 0);
  return wire_send(w, s->request, size, NULL, 0, 0, -1) == 1 ? c : NULL;
}

/* Wait for one whole frame, and set its size. */
static int await_frame(wire *w, double until, size_t *size) {
  for (;;) {
    size_t have;
    const uint8_t *data = wire_bytes(w, &have);
    *size = FRAME_HEAD + (have < FRAME_CRC ? 0 : (size_t)be32(data + FRAME_SIZE));
    if (*size > 2 * FRAME_PIECE || have > *size) return PAGES_CLOSED;
    if (have == *size) return PAGES_DONE;
    int got = monotonic() > until ? WIRE_LATER : wire_receive(w);
    if (got != 1) return got == WIRE_LATER ? PAGES_SILENT : PAGES_CLOSED;
  }
}

/* Fetch chunks with one request, and move `next` behind them. The chunks' checksums cover all that is used of a frame. */
static int fetch_some(const page_terms *terms, page_worker *worker, const chunk **next, const chunk *end) {
  scratch *s = worker->scratch;
  const chunk *c = *next;
  size_t bytes, size;
  worker->source = c->layer->source;
  worker->node = __atomic_load_n(&((const blob_source *)worker->source)->node, __ATOMIC_RELAXED);
  wire *w = worker->wires[worker->node];
  if (w == NULL) return PAGES_NO_WIRE;
  if (!(*next = ask(w, s, c, end, &bytes))) return PAGES_CLOSED;
  int code = await_frame(w, monotonic() + s->answer_s, &size);
  if (code != PAGES_DONE) return code;
  const uint8_t *data = wire_bytes(w, &size);
  if (frame_size(data, size, BLOB_DATA) != BLOB_DATA_BYTES + bytes) code = PAGES_REFUSED;
  for (size_t at = BLOB_DATA_BYTES; code == PAGES_DONE && c < *next; at += c++->size)
    code = c->number == TABLE ? keep_table(c, data + at) : unpack(terms, s, c, data + at);
  wire_take(w, size);
  return code;
}

/* Fetch the tables or the chunks for wanted pages. `chunks` has space for one of them for each page. */
static int fetch_parts(const page_terms *terms, page_worker *worker, const page_want *wants, int count, chunk *chunks, add_parts add) {
  chunk *end = chunks;
  int is_whole = 1, code = PAGES_DONE;
  double now = monotonic();
  for (const page_want *want = wants; want < wants + count; want++) {
    const page_extent *extent = want->extent;
    for (uint64_t number = 0; number < extent->count; number++) {
      chunk *longer = add(end, want, (page_layer *)extent->layers + number, now);
      if (longer) end = longer;
      else is_whole = 0;
    }
  }
  qsort(chunks, (size_t)(end - chunks), sizeof *chunks, by_place);
  for (const chunk *next = chunks; code == PAGES_DONE && next < end;) code = fetch_some(terms, worker, &next, end);
  return code == PAGES_DONE && !is_whole ? PAGES_OTHER : code;
}

int pages_fetch(const page_terms *terms, page_worker *worker, page_want *wants, int count) {
  size_t most = 1;
  for (page_want *want = wants; want < wants + count; want++) {
    uint64_t missing[PAGE_WORDS];
    find_missing(terms, want->extent, missing);
    for (int word = 0; word < PAGE_WORDS; word++) {
      if (!want->content) want->pages[word] &= missing[word];
      most += (size_t)__builtin_popcountll(want->pages[word]);
    }
  }
  chunk *chunks = malloc(most * sizeof *chunks);
  if (chunks == NULL) return PAGES_OTHER;
  int code = fetch_parts(terms, worker, wants, count, chunks, add_table);
  if (code == PAGES_DONE || code == PAGES_OTHER) code = fetch_parts(terms, worker, wants, count, chunks, add_chunks);
  close_file(worker->scratch);
  free(chunks);
  return code;
}
