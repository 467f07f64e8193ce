/* Fetches pages of an image and stores them in their files, as cache.fetching.page_reader and page_faults do.

   Invariant: a page is stored only if its chunk has the checksum of the layer's table, and is authentic if the image is
   encrypted. Each call asks one storage node for a blob, once. Python repeats whatever has failed, and reports
   errors. */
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
#define ANSWER_BYTES (FRAME_PIECE / 4) /* per request; they stay in the processor's cache until they are unpacked */
#define TABLE UINT32_MAX /* in place of a chunk's number: the table of its layer */
#define GUESS (UINT32_MAX - 1) /* likewise: the bytes among which the wanted chunk probably is */
#define MARGIN 4096 /* bytes by which a guess may be wrong */
#define RUN_PAGES 32 /* that are written with one call, if they follow each other */
#define REQUESTS 16 /* that wait for their answers, at most */
/* from so many on no further request is sent, so a send never waits for a node that waits too */
#define ASKED_CHUNKS 256

typedef long (*fill_pages)(void *map, uint64_t inode, int fd, uint64_t from, uint64_t count, const void *content);

typedef struct {
  double answer_s;
  ZSTD_DCtx *zstd;
  EVP_CIPHER_CTX *cipher;
  const page_extent *opened; /* whose file `fd` is; NULL between calls */
  int fd;
  /* `content` begins with `run_pages` of its pages from `run_first` on, which are not stored yet */
  const page_extent *run;
  unsigned run_first, run_pages;
  uint8_t *target; /* if not NULL, it takes the pages from `target_first` on instead of the file */
  unsigned target_first;
  uint8_t request[RANGES_LARGEST], plain[PACKED_BYTES], content[RUN_PAGES * IMAGE_PAGE + CHUNK_BYTES];
} scratch;

typedef struct {
  page_want *want;
  page_layer *layer;
  uint64_t offset;
  uint32_t size, crc, number; /* the last: in its layer, or TABLE, or GUESS */
} chunk;

/* A request for chunks of one blob. */
typedef struct {
  const chunk *first, *end;
  size_t bytes;
  uint32_t node;
} request;

void *pages_scratch_new(double answer_s) {
  scratch *s = malloc(sizeof *s);
  if (s == nullptr) return nullptr;
  s->answer_s = answer_s, s->zstd = ZSTD_createDCtx(), s->cipher = EVP_CIPHER_CTX_new(), s->opened = nullptr;
  if (s->zstd && s->cipher && EVP_DecryptInit_ex(s->cipher, EVP_aes_256_gcm(), nullptr, nullptr, nullptr) == 1) return s;
  pages_scratch_free(s);
  return nullptr;
}

void pages_scratch_free(void *given) {
  scratch *s = given;
  ZSTD_freeDCtx(s->zstd);
  EVP_CIPHER_CTX_free(s->cipher);
  free(s);
}

/* --- which chunks */

static int has(const uint64_t *pages, unsigned page) { return pages[page / 64] >> page % 64 & 1; }

static unsigned find_first(const uint64_t *pages) {
  unsigned word = 0;
  while (!pages[word]) word++;
  return word * 64 + (unsigned)__builtin_ctzll(pages[word]);
}

/* Each appends what has to be read of a layer, and returns the new end; NULL if Python has to choose its storage
   node. */
typedef chunk *(*add_parts)(chunk *end, page_want *want, page_layer *layer, double now);

static int has_table(const page_layer *layer) { return __atomic_load_n(&layer->has_table, __ATOMIC_ACQUIRE) != 0; }

/* Return the chunk of the first of some `pages` of a word. The layer has `before` pages in earlier words. */
static unsigned find_chunk(const page_layer *layer, int word, unsigned before, uint64_t pages) {
  return (before + (unsigned)__builtin_popcountll(layer->pages[word] & ((pages & -pages) - 1))) / layer->chunk_pages;
}

/* Return the number of the chunk that has all wanted pages of a layer, or -1 if there are several. */
static int find_only_chunk(const page_want *want, const page_layer *layer) {
  int found = -1;
  unsigned before = 0;
  for (int word = 0; word < PAGE_WORDS; before += (unsigned)__builtin_popcountll(layer->pages[word++])) {
    for (uint64_t left = want->pages[word] & layer->live[word]; left; left &= left - 1) {
      int number = (int)find_chunk(layer, word, before, left);
      if (found >= 0 && number != found) return -1;
      found = number;
    }
  }
  return found;
}

/* The chunks of a layer have similar sizes. So the request for its table can bring a single chunk as well. */
static chunk *add_guess(chunk *end, page_want *want, page_layer *layer) {
  int number = find_only_chunk(want, layer);
  uint64_t chunks = layer->table_size / TABLE_ENTRY;
  if (number < 0 || layer->size / chunks > PACKED_BYTES) return end;
  uint64_t from = (uint64_t)number * layer->size / chunks;
  uint64_t to = from + layer->size / chunks + MARGIN;
  from = from > MARGIN ? from - MARGIN : 0;
  if (to > layer->size) to = layer->size;
  *end = (chunk){want, layer, layer->offset + from, .size = (uint32_t)(to - from), .number = GUESS};
  return end + 1;
}

static chunk *add_table(chunk *end, page_want *want, page_layer *layer, double now) {
  uint64_t wanted = 0;
  for (int word = 0; word < PAGE_WORDS; word++) wanted |= want->pages[word] & layer->live[word];
  if (!wanted || has_table(layer)) return end;
  if (now > layer->source->until) return nullptr;
  *end = (chunk){want, layer, layer->offset - layer->table_size, layer->table_size, layer->table_crc, TABLE};
  return add_guess(end + 1, want, layer);
}

static chunk *add_chunks(chunk *end, page_want *want, page_layer *layer, double now) {
  const uint8_t *table = has_table(layer) ? layer->table : nullptr;
  uint64_t offset = layer->offset;
  unsigned before = 0, at = 0, next = 0; /* pages in earlier words, the chunk at `offset`, the first one not added */
  for (int word = 0; word < PAGE_WORDS; before += (unsigned)__builtin_popcountll(layer->pages[word++])) {
    for (uint64_t left = want->pages[word] & layer->live[word]; left; left &= left - 1) {
      unsigned number = find_chunk(layer, word, before, left);
      if (number < next) continue;
      if (!table || now > layer->source->until) return nullptr;
      for (; at < number; at++) offset += read_le32(table + TABLE_ENTRY * at);
      *end = (chunk){want, layer, offset, .size = read_le32(table + TABLE_ENTRY * at), .crc = read_le32(table + TABLE_ENTRY * at + 4), .number = number};
      if (end++->size > PACKED_BYTES) return nullptr;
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
  unsigned most = c->layer->chunk_pages;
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
  int length = snprintf(place, sizeof place, "chunk %u of extent %" PRIu64 " of %s", c->number, extent->number, extent->path);
  int is_authentic =
      size > 0 && length < (int)sizeof place && EVP_DecryptInit_ex(s->cipher, nullptr, nullptr, source->key, data) == 1 &&
      EVP_DecryptUpdate(s->cipher, nullptr, &done, (const uint8_t *)place, length) == 1 &&
      EVP_DecryptUpdate(s->cipher, s->plain, &done, data + SEAL_NONCE, size) == 1 &&
      EVP_CIPHER_CTX_ctrl(s->cipher, EVP_CTRL_GCM_SET_TAG, SEAL_OVERHEAD - SEAL_NONCE, (void *)(data + SEAL_NONCE + size)) == 1 &&
      EVP_DecryptFinal_ex(s->cipher, s->plain + size, &done) == 1;
  return is_authentic ? (size_t)size : 0;
}

static void close_file(scratch *s) {
  if (s->opened && s->fd >= 0) close(s->fd);
  s->opened = nullptr;
}

/* Store the run of pages, and empty it. Return 0 if the file does not take them. */
static int store_run(const page_terms *terms, scratch *s) {
  const page_extent *extent = s->run;
  size_t count = s->run_pages;
  if (!count) return 1;
  s->run_pages = 0;
  if (s->target) {
    memcpy(s->target + (size_t)(s->run_first - s->target_first) * IMAGE_PAGE, s->content, count * IMAGE_PAGE);
    return 1;
  }
  if (s->opened != extent) {
    close_file(s);
    s->fd = open(extent->file, O_RDWR | O_CLOEXEC), s->opened = extent;
  }
  uint64_t from = extent->number * EXTENT_PAGES + s->run_first;
  return s->fd >= 0 && ((fill_pages)terms->fill)(terms->map, extent->inode, s->fd, from, count, s->content) >= 0;
}

/* Append a page that lies behind the run in `content`, or begin another run with it. Return what `store_run` does. */
static int extend_run(const page_terms *terms, scratch *s, const page_extent *extent, unsigned page, const uint8_t *content) {
  if (!s->run_pages || s->run != extent || page != s->run_first + s->run_pages) {
    if (!store_run(terms, s)) return 0;
    s->run = extent;
    s->run_first = page;
  }
  uint8_t *place = s->content + (size_t)s->run_pages++ * IMAGE_PAGE;
  if (place != content) memcpy(place, content, IMAGE_PAGE);
  return 1;
}

static int is_kept(const chunk *c, unsigned page) {
  return has(c->layer->live, page) && (has(c->want->pages, page) || !c->want->exactly);
}

static int unpack(const page_terms *terms, scratch *s, const chunk *c, const uint8_t *data) {
  unsigned pages[CHUNK_PAGES], count = list_pages(c, pages);
  size_t size = c->size;
  if (borealis_crc32c(data, size, 0) != c->crc) return PAGES_REFUSED;
  if (c->layer->source->encrypted) size = decrypt(s, c, data), data = s->plain;
  uint8_t *content = s->content + (size_t)s->run_pages * IMAGE_PAGE;
  if (ZSTD_decompressDCtx(s->zstd, content, CHUNK_BYTES, data, size) != (size_t)count * IMAGE_PAGE) return PAGES_REFUSED;
  for (size_t at = 0; at < count; at++)
    if (is_kept(c, pages[at]) && !extend_run(terms, s, c->want->extent, pages[at], content + at * IMAGE_PAGE)) return PAGES_OTHER;
  return s->run_pages < RUN_PAGES || store_run(terms, s) ? PAGES_DONE : PAGES_OTHER;
}

/* Unpack the wanted chunk if the guess has all of it. Its pages are then wanted no more. The table has come before. */
static int check_guess(const page_terms *terms, scratch *s, const chunk *guess, const uint8_t *data) {
  chunk c;
  if (add_chunks(&c, guess->want, guess->layer, 0) != &c + 1) return PAGES_DONE;
  uint64_t start = c.offset - guess->offset;
  if (start > guess->size || c.size > guess->size - start) return PAGES_DONE;
  int code = unpack(terms, s, &c, data + start);
  for (int word = 0; word < PAGE_WORDS && code == PAGES_DONE; word++) c.want->pages[word] &= ~c.layer->live[word];
  return code;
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

/* Send a request for the first of the chunks [first, end), as many as fit. Return their end, or nullptr if that fails. */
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
  frame_seal(s->request, size, nullptr, 0);
  return wire_send(w, s->request, size, nullptr, 0, 0, -1) == 1 ? c : nullptr;
}

/* Wait for one whole frame, and set its size. */
static int await_frame(wire *w, double until, size_t *size) {
  for (;;) {
    size_t have;
    const uint8_t *data = wire_bytes(w, &have);
    *size = FRAME_HEAD + (have < FRAME_CRC ? 0 : (size_t)be32(data + FRAME_SIZE));
    if (*size > 2 * FRAME_PIECE) return PAGES_CLOSED;
    if (have >= *size) return PAGES_DONE;
    int got = monotonic() > until ? WIRE_LATER : wire_receive(w);
    if (got != 1) return got == WIRE_LATER ? PAGES_SILENT : PAGES_CLOSED;
  }
}

/* Return the connection for a request, or nullptr. Record its blob and node in case it fails. */
static wire *turn_to(page_worker *worker, const request *r) {
  worker->source = r->first->layer->source;
  worker->node = r->node;
  return worker->wires[r->node];
}

/* Wait for the answer to a request, and use it. The chunks' checksums cover all that is used of a frame. */
static int read_answer(const page_terms *terms, page_worker *worker, const request *r) {
  scratch *s = worker->scratch;
  wire *w = turn_to(worker, r);
  size_t size, have;
  int code = await_frame(w, monotonic() + s->answer_s, &size);
  if (code != PAGES_DONE) return code;
  const uint8_t *data = wire_bytes(w, &have);
  if (frame_size(data, size, BLOB_DATA) != BLOB_DATA_BYTES + r->bytes) code = PAGES_REFUSED;
  size_t at = BLOB_DATA_BYTES;
  for (const chunk *c = r->first; code == PAGES_DONE && c < r->end; at += c++->size) {
    if (c->number == TABLE) code = keep_table(c, data + at);
    else if (c->number == GUESS) code = check_guess(terms, s, c, data + at);
    else code = unpack(terms, s, c, data + at);
  }
  wire_take(w, size);
  return code;
}

/* Fetch sorted chunks. Several requests are in progress, so all storage nodes that have any of them work in
   parallel. */
static int fetch_sorted(const page_terms *terms, page_worker *worker, const chunk *next, const chunk *end) {
  request requests[REQUESTS];
  unsigned sent = 0, answered = 0;
  int code = PAGES_DONE;
  while (code == PAGES_DONE && (next < end || answered < sent)) {
    const request *oldest = answered < sent ? &requests[answered % REQUESTS] : nullptr;
    request r = {.first = next, .node = next < end ? __atomic_load_n(&next->layer->source->node, __ATOMIC_RELAXED) : 0};
    wire *w = next < end ? turn_to(worker, &r) : nullptr;
    if (oldest && (!w || sent - answered == REQUESTS || next - oldest->first >= ASKED_CHUNKS)) {
      code = read_answer(terms, worker, oldest);
      answered++;
    } else if (w == nullptr) {
      code = PAGES_NO_WIRE;
    } else if ((r.end = ask(w, worker->scratch, next, end, &r.bytes))) {
      requests[sent++ % REQUESTS] = r;
      next = r.end;
    } else {
      code = PAGES_CLOSED;
    }
  }
  for (; answered < sent; answered++) worker->unread |= 1ULL << requests[answered % REQUESTS].node;
  return code;
}

/* Fetch the tables or the chunks for wanted pages. `chunks` has space for two entries for each page. */
static int fetch_parts(const page_terms *terms, page_worker *worker, page_want *wants, int count, chunk *chunks, add_parts add) {
  chunk *end = chunks;
  int is_whole = 1;
  double now = monotonic();
  for (page_want *want = wants; want < wants + count; want++) {
    page_extent *extent = want->extent;
    for (size_t number = 0; extent && number < extent->count; number++) {
      chunk *longer = add(end, want, &extent->layers[number], now);
      if (longer) end = longer;
      else is_whole = 0;
    }
  }
  qsort(chunks, (size_t)(end - chunks), sizeof *chunks, by_place);
  int code = fetch_sorted(terms, worker, chunks, end);
  return code == PAGES_DONE && !is_whole ? PAGES_NO_SOURCE : code;
}

int fetch_wanted(const page_terms *terms, page_worker *worker, page_want *wants, int count, void *content) {
  scratch *s = worker->scratch;
  size_t most = 1;
  for (page_want *want = wants; want < wants + count; want++) {
    if (want->extent && !content) {
      uint64_t missing[PAGE_WORDS];
      find_missing(terms, want->extent, missing);
      for (int word = 0; word < PAGE_WORDS; word++) want->pages[word] &= missing[word];
    }
    most += 2 * count_pages(want->pages);
  }
  s->run_pages = 0;
  s->target = content;
  s->target_first = content ? find_first(wants->pages) : 0;
  chunk *chunks = malloc(most * sizeof *chunks);
  if (chunks == nullptr) return PAGES_OTHER;
  int code = fetch_parts(terms, worker, wants, count, chunks, add_table);
  if (code == PAGES_DONE || code == PAGES_NO_SOURCE) code = fetch_parts(terms, worker, wants, count, chunks, add_chunks);
  if (!store_run(terms, s) && code == PAGES_DONE) code = PAGES_OTHER;
  close_file(s);
  free(chunks);
  return code;
}

static void use_extents(const page_terms *terms, page_want *wants, int count, int only_lent) {
  for (page_want *want = wants; want < wants + count; want++) {
    page_extent *extent;
    want->extent = index_use(terms->index, want->inode, want->number, only_lent, &extent) == PAGES_DONE ? extent : nullptr;
  }
}

static int fetch_and_release(const page_terms *terms, page_worker *worker, page_want *wants, int count) {
  int code = fetch_wanted(terms, worker, wants, count, nullptr);
  for (page_want *want = wants; want < wants + count; want++)
    if (want->extent) index_release(terms->index, want->extent);
  return code;
}

int pages_fetch(const page_terms *terms, page_worker *worker, page_want *wants, int count) {
  use_extents(terms, wants, count, 0);
  return fetch_and_release(terms, worker, wants, count);
}

int pages_prefetch(const page_terms *terms, page_worker *worker, page_want *wants, int count, int warm) {
  use_extents(terms, wants, count, 1);
  for (page_want *want = wants; want < wants + count; want++) {
    uint64_t missing[PAGE_WORDS];
    if (!want->extent) continue;
    find_missing(terms, want->extent, missing);
    int is_cold = EXTENT_PAGES - (int)count_pages(missing) < warm;
    want->exactly = is_cold || __atomic_load_n((const uint64_t *)terms->evicts, __ATOMIC_RELAXED);
  }
  return fetch_and_release(terms, worker, wants, count);
}
