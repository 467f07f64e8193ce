/* Finds the layers of an extent in the records of its section, as proto.tree_nodes and proto.tree.find_live do.

   Python adds a section once for 1 GiB of a file, and a source once for a blob. An extent is parsed at its first use, and
   keeps the tables of its layers. Sections and extents each have a limit of memory, and the least recently used ones go.

   Invariants: an extent is in `busy` while it has users, and in `idle` otherwise. Python has checked the bounds of a
   section's records, but not what is in them. */
#define _GNU_SOURCE
#include "page_index.h"

#include <endian.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "timing.h"

#define CHAINS 16384
#define MOST_LAYERS 64 /* of an extent; images.layering makes far fewer */

static_assert(PAGE_SECTION == SECTION_EXTENTS, "page_layout.py and proto.tree_nodes");

typedef struct section {
  page_section given; /* it points into `memory` */
  struct section *next;
  TAILQ_ENTRY(section) queue;
  size_t bytes;
  page_extent *extents[SECTION_EXTENTS];
  char memory[];
} section;

struct page_index {
  pthread_mutex_t lock;
  pthread_cond_t unused;              /* an extent has lost its last user */
  int64_t section_space, extent_space; /* bytes up to the limits */
  unsigned dropped;                   /* busy extents without a section */
  TAILQ_HEAD(, section) recent;       /* the least recently used first, as in `idle` */
  TAILQ_HEAD(, page_extent) idle, busy;
  section *sections[CHAINS];
  blob_source *sources[CHAINS];
};

page_index *index_new(uint64_t section_bytes, uint64_t extent_bytes) {
  page_index *x = calloc(1, sizeof *x);
  if (x == nullptr) return nullptr;
  pthread_mutex_init(&x->lock, nullptr);
  pthread_cond_init(&x->unused, nullptr);
  x->section_space = (int64_t)section_bytes;
  x->extent_space = (int64_t)extent_bytes;
  TAILQ_INIT(&x->recent);
  TAILQ_INIT(&x->idle);
  TAILQ_INIT(&x->busy);
  return x;
}

void index_free(page_index *x) {
  index_drop_all(x);
  free(x);
}

/* --- sources */

static blob_source **find_source(page_index *x, const uint8_t *digest) {
  blob_source **link = &x->sources[read_le32(digest) % CHAINS];
  while (*link && memcmp((*link)->digest, digest, BLOB_NAME / 2)) link = (blob_source **)&(*link)->next;
  return link;
}

void index_add_source(page_index *x, blob_source *source) {
  pthread_mutex_lock(&x->lock);
  *find_source(x, source->digest) = source;
  pthread_mutex_unlock(&x->lock);
}

/* --- records */

/* Parse one layer, except for its blob. Return where the next one begins, or nullptr if it is malformed. */
static const uint8_t *parse_layer(const uint8_t *piece, const uint8_t *end, page_layer *layer) {
  if (end - piece < TREE_PIECE_HEAD) return nullptr;
  int key_size = piece[TREE_PIECE_KEY_ID] + piece[TREE_PIECE_SALT];
  if (end - piece < TREE_PIECE_HEAD + key_size + TREE_LAYER_HEAD) return nullptr;
  const uint8_t *head = piece + TREE_PIECE_HEAD + key_size;
  const uint8_t *bitmap = head + TREE_LAYER_HEAD;
  int first = head[TREE_LAYER_FIRST];
  int length = head[TREE_LAYER_LENGTH];
  *layer = (page_layer){.chunk_pages = head[TREE_LAYER_CHUNK_PAGES], .table_crc = read_le32(head + TREE_LAYER_CRC)};
  if (end - bitmap < length || first + length > EXTENT_PAGES / 8) return nullptr;
  if (!layer->chunk_pages || layer->chunk_pages > CHUNK_PAGES) return nullptr;
  if (length) memcpy((uint8_t *)layer->pages + first, bitmap, (size_t)length);
  else memset(layer->pages, 0xFF, sizeof layer->pages);
  for (int word = 0; word < PAGE_WORDS; word++) layer->pages[word] = le64toh(layer->pages[word]);

  layer->table_size = TABLE_ENTRY * ((count_pages(layer->pages) + layer->chunk_pages - 1) / layer->chunk_pages);
  uint32_t size = read_le32(piece + TREE_PIECE_SIZE);
  if (!layer->table_size || size <= layer->table_size) return nullptr;
  memcpy(&layer->offset, piece + TREE_PIECE_OFFSET, sizeof layer->offset);
  layer->offset = le64toh(layer->offset) + layer->table_size;
  layer->size = size - layer->table_size;
  return bitmap + length;
}

/* Parse the record of an extent of so many pages. Only the layers with live pages get a source. */
static int parse_layers(page_index *x, const uint8_t *record, const uint8_t *end, unsigned pages, page_layer *layers, size_t *count) {
  const uint8_t *digests[MOST_LAYERS];
  for (*count = 0; record < end; ++*count) {
    if (*count == MOST_LAYERS) return PAGES_OTHER;
    digests[*count] = record + TREE_PIECE_BLOB;
    if (!(record = parse_layer(record, end, &layers[*count]))) return PAGES_OTHER;
  }
  uint64_t lacking[PAGE_WORDS] = {0};
  memset(lacking, 0xFF, pages / 64 * sizeof *lacking);
  if (pages % 64) lacking[pages / 64] = (1ULL << pages % 64) - 1;
  for (size_t at = *count; at--;) {
    page_layer *layer = &layers[at];
    for (int word = 0; word < PAGE_WORDS; word++) {
      layer->live[word] = layer->pages[word] & lacking[word];
      lacking[word] &= ~layer->pages[word];
    }
    if (count_pages(layer->live) && !(layer->source = *find_source(x, digests[at]))) return PAGES_NO_SOURCE;
  }
  return count_pages(lacking) ? PAGES_OTHER : PAGES_DONE;
}

/* --- extents; static functions need the lock */

static void *append(char **end, const void *data, size_t size) {
  *end += size;
  return memcpy(*end - size, data, size);
}

static char *append_text(char **end, const char *text) { return append(end, text, strlen(text) + 1); }
static size_t measure_paths(const page_section *given) { return strlen(given->file) + strlen(given->path) + 2; }

/* Return an extent with those of the layers that have a source, or nullptr without memory. */
static page_extent *allocate_extent(section *s, const page_layer *layers, size_t count) {
  size_t live = 0;
  size_t bytes = sizeof(page_extent) + measure_paths(&s->given);
  for (const page_layer *layer = layers; layer < layers + count; layer++) {
    if (!layer->source) continue;
    live++;
    bytes += sizeof *layer + layer->table_size;
  }
  page_extent *extent = malloc(bytes);
  if (extent == nullptr) return nullptr;
  *extent = (page_extent){.inode = s->given.inode, .section = s, .bytes = bytes};
  char *end = (char *)(extent->layers + live);
  extent->file = append_text(&end, s->given.file);
  extent->path = append_text(&end, s->given.path);
  for (const page_layer *layer = layers; layer < layers + count; layer++) {
    if (!layer->source) continue;
    extent->layers[extent->count] = *layer;
    extent->layers[extent->count++].table = (uint8_t *)end;
    end += layer->table_size;
  }
  return extent;
}

static void drop_extent(page_index *x, page_extent *extent) {
  extent->section->extents[extent->number % SECTION_EXTENTS] = nullptr;
  extent->section = nullptr;
  x->extent_space += (int64_t)extent->bytes;
  if (extent->users) {
    x->dropped++;
    return;
  }
  TAILQ_REMOVE(&x->idle, extent, queue);
  free(extent);
}

static int add_extent(page_index *x, section *s, uint64_t number) {
  const uint8_t *bounds = (const uint8_t *)s->given.records + 4;
  uint32_t items = read_le32(s->given.records);
  uint32_t item = number % SECTION_EXTENTS;
  if (item >= items || number * EXTENT_PAGES >= s->given.file_pages) return PAGES_OTHER;
  const uint8_t *records = bounds + 4 * (items + 1);
  uint64_t rest = s->given.file_pages - number * EXTENT_PAGES;
  unsigned pages = rest < EXTENT_PAGES ? (unsigned)rest : EXTENT_PAGES;
  page_layer layers[MOST_LAYERS];
  size_t count;
  int code = parse_layers(x, records + read_le32(bounds + 4 * item), records + read_le32(bounds + 4 * item + 4), pages, layers, &count);
  if (code != PAGES_DONE) return code;
  page_extent *extent = s->extents[item] = allocate_extent(s, layers, count);
  if (extent == nullptr) return PAGES_OTHER;
  extent->number = number;
  extent->pages = pages;
  x->extent_space -= (int64_t)extent->bytes;
  while (x->extent_space < 0 && !TAILQ_EMPTY(&x->idle)) drop_extent(x, TAILQ_FIRST(&x->idle));
  TAILQ_INSERT_TAIL(&x->idle, extent, queue);
  return PAGES_DONE;
}

/* --- sections */

/* Return the link that points to a section, or the end of its chain. */
static section **find_section(page_index *x, uint64_t inode, uint64_t number) {
  section **link = &x->sections[((inode * 0x9E3779B97F4A7C15u >> 32) + number) % CHAINS];
  while (*link && ((*link)->given.inode != inode || (*link)->given.number != number)) link = &(*link)->next;
  return link;
}

static void drop_section(page_index *x, section *s) {
  for (int item = 0; item < SECTION_EXTENTS; item++)
    if (s->extents[item]) drop_extent(x, s->extents[item]);
  *find_section(x, s->given.inode, s->given.number) = s->next;
  TAILQ_REMOVE(&x->recent, s, queue);
  x->section_space += (int64_t)s->bytes;
  free(s);
}

void index_add_section(page_index *x, const page_section *given) {
  size_t bytes = sizeof(section) + given->size + measure_paths(given);
  pthread_mutex_lock(&x->lock);
  section *s = *find_section(x, given->inode, given->number) ? nullptr : malloc(bytes);
  if (s) {
    *s = (section){.given = *given, .bytes = bytes};
    char *end = s->memory;
    s->given.file = append_text(&end, given->file);
    s->given.path = append_text(&end, given->path);
    s->given.records = append(&end, given->records, given->size);
    x->section_space -= (int64_t)bytes;
    while (x->section_space < 0 && !TAILQ_EMPTY(&x->recent)) drop_section(x, TAILQ_FIRST(&x->recent));
    *find_section(x, given->inode, given->number) = s;
    TAILQ_INSERT_TAIL(&x->recent, s, queue);
  }
  pthread_mutex_unlock(&x->lock);
}

void index_drop_file(page_index *x, uint64_t inode, uint64_t sections) {
  pthread_mutex_lock(&x->lock);
  for (uint64_t number = 0; number < sections; number++) {
    section *s = *find_section(x, inode, number);
    if (s) drop_section(x, s);
  }
  pthread_mutex_unlock(&x->lock);
}

void index_drop_all(page_index *x) {
  pthread_mutex_lock(&x->lock);
  while (!TAILQ_EMPTY(&x->recent)) drop_section(x, TAILQ_FIRST(&x->recent));
  memset(x->sources, 0, sizeof x->sources);
  pthread_mutex_unlock(&x->lock);
}

int index_await_dropped(page_index *x, int wait) {
  pthread_mutex_lock(&x->lock);
  while (wait && x->dropped) pthread_cond_wait(&x->unused, &x->lock);
  int is_unused = !x->dropped;
  pthread_mutex_unlock(&x->lock);
  return is_unused;
}

/* --- users */

static int use(page_index *x, uint64_t inode, uint64_t number, int only_lent, page_extent **used) {
  section *s = *find_section(x, inode, number / SECTION_EXTENTS);
  unsigned item = number % SECTION_EXTENTS;
  if (s == nullptr) return PAGES_NO_SECTION;
  if (only_lent && s->given.withheld[item]) return PAGES_OTHER;
  TAILQ_REMOVE(&x->recent, s, queue);
  TAILQ_INSERT_TAIL(&x->recent, s, queue);
  int code = s->extents[item] ? PAGES_DONE : add_extent(x, s, number);
  if (code != PAGES_DONE) return code;
  page_extent *extent = *used = s->extents[item];
  if (!extent->users++) {
    TAILQ_REMOVE(&x->idle, extent, queue);
    TAILQ_INSERT_TAIL(&x->busy, extent, queue);
  }
  return PAGES_DONE;
}

int index_use(page_index *x, uint64_t inode, uint64_t number, int only_lent, page_extent **used) {
  pthread_mutex_lock(&x->lock);
  int code = use(x, inode, number, only_lent, used);
  pthread_mutex_unlock(&x->lock);
  return code;
}

void index_release(page_index *x, page_extent *extent) {
  pthread_mutex_lock(&x->lock);
  if (!--extent->users) {
    TAILQ_REMOVE(&x->busy, extent, queue);
    if (extent->section) {
      TAILQ_INSERT_TAIL(&x->idle, extent, queue);
    } else {
      x->dropped--;
      free(extent);
    }
    pthread_cond_broadcast(&x->unused);
  }
  pthread_mutex_unlock(&x->lock);
}

int index_check(page_index *x, uint64_t inode, uint64_t number) {
  page_extent *extent;
  int code = index_use(x, inode, number, 0, &extent);
  if (code != PAGES_DONE) return code;
  double now = monotonic();
  for (size_t at = 0; at < extent->count; at++)
    if (now > extent->layers[at].source->until) code = PAGES_NO_SOURCE;
  index_release(x, extent);
  return code;
}

static void withhold(page_index *x, uint64_t inode, uint64_t number, uint8_t is_withheld) {
  section *s = *find_section(x, inode, number / SECTION_EXTENTS);
  if (s) s->given.withheld[number % SECTION_EXTENTS] = is_withheld;
}

void index_lend(page_index *x, uint64_t inode, uint64_t number) {
  pthread_mutex_lock(&x->lock);
  withhold(x, inode, number, 0);
  pthread_mutex_unlock(&x->lock);
}

/* This also finds an extent whose section was dropped during its use. */
static int is_busy(page_index *x, uint64_t inode, uint64_t number) {
  for (page_extent *extent = TAILQ_FIRST(&x->busy); extent; extent = TAILQ_NEXT(extent, queue))
    if (extent->inode == inode && extent->number == number) return 1;
  return 0;
}

int index_take_back(page_index *x, uint64_t inode, uint64_t number, int wait) {
  pthread_mutex_lock(&x->lock);
  withhold(x, inode, number, 1);
  while (wait && is_busy(x, inode, number)) pthread_cond_wait(&x->unused, &x->lock);
  int is_unused = !is_busy(x, inode, number);
  pthread_mutex_unlock(&x->lock);
  return is_unused;
}
