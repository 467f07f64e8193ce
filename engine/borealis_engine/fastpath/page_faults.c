/* Answers a database server's requests for single missing pages (preload/missing_pages.c), on several threads.

   Python lends extents and connections. A thread only peeks at a request until it has the pages, so every other request
   stays in its socket for Python: hints, scans, extents that are not lent, and failures.

   Invariant: once `faults_take_back` has returned 1, no thread writes pages of that extent. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../preload/page_question.h"
#include "page_fetch.h"

#define EXTENT_PAGES (PAGE_WORDS * 64)
#define CHAINS 4096
#define MOST_PAGES (2 * CHUNK_PAGES) /* of a request that is answered here */

struct faults {
  page_terms *terms;
  int epoll_fd, ended_fd;
  uint64_t scattered; /* requests that could have passed the disk */
  pthread_mutex_t lock;
  pthread_cond_t unused; /* an extent has lost its last user */
  page_extent *chains[CHAINS];
};

faults *faults_new(page_terms *terms) {
  faults *f = calloc(1, sizeof *f);
  if (f == NULL) return NULL;
  f->terms = terms, f->epoll_fd = epoll_create1(EPOLL_CLOEXEC), f->ended_fd = eventfd(0, EFD_CLOEXEC);
  pthread_mutex_init(&f->lock, NULL);
  pthread_cond_init(&f->unused, NULL);
  if (!epoll_ctl(f->epoll_fd, EPOLL_CTL_ADD, f->ended_fd, &(struct epoll_event){.events = EPOLLIN})) return f;
  faults_free(f);
  return NULL;
}

void faults_free(faults *f) {
  close(f->epoll_fd);
  close(f->ended_fd);
  free(f);
}

void faults_end(faults *f) { eventfd_write(f->ended_fd, 1); }

/* --- extents */

/* Return the link that points to an extent, or the end of its chain; under the lock. */
static page_extent **find_link(faults *f, uint64_t inode, uint64_t number) {
  page_extent **link = &f->chains[((inode * 0x9E3779B97F4A7C15u >> 32) + number) % CHAINS];
  while (*link && ((*link)->inode != inode || (*link)->number != number)) link = (page_extent **)&(*link)->next;
  return link;
}

void faults_lend(faults *f, page_extent *extent) {
  pthread_mutex_lock(&f->lock);
  page_extent **link = find_link(f, extent->inode, extent->number);
  if (!*link) extent->next = NULL, *link = extent;
  pthread_mutex_unlock(&f->lock);
}

int faults_take_back(faults *f, page_extent *extent, int wait) {
  pthread_mutex_lock(&f->lock);
  page_extent **link = find_link(f, extent->inode, extent->number);
  if (*link == extent) *link = extent->next;
  while (wait && extent->users) pthread_cond_wait(&f->unused, &f->lock);
  int is_unused = !extent->users;
  pthread_mutex_unlock(&f->lock);
  return is_unused;
}

static page_extent *use(faults *f, uint64_t inode, uint64_t number) {
  pthread_mutex_lock(&f->lock);
  page_extent *extent = *find_link(f, inode, number);
  if (extent) extent->users++;
  pthread_mutex_unlock(&f->lock);
  return extent;
}

static void release(faults *f, page_extent *extent) {
  pthread_mutex_lock(&f->lock);
  if (!--extent->users) pthread_cond_broadcast(&f->unused);
  pthread_mutex_unlock(&f->lock);
}

/* --- requests */

int faults_listen(faults *f, page_asker *asker) {
  struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.ptr = asker};
  if (!epoll_ctl(f->epoll_fd, EPOLL_CTL_MOD, asker->fd, &event)) return 1;
  return errno == ENOENT && !epoll_ctl(f->epoll_fd, EPOLL_CTL_ADD, asker->fd, &event);
}

static int is_scattered(const page_asker *asker, const struct question *q) {
  if ((q->kind != FETCH && q->kind != READ) || !q->pages || q->pages > (q->kind == READ ? READ_PAGES : MOST_PAGES)) return 0;
  if (q->first % EXTENT_PAGES + q->pages > EXTENT_PAGES) return 0;
  return q->inode != asker->inode || q->first < asker->scan_from || q->first >= asker->scan_to;
}

static int passes_disk(faults *f, const struct question *q) {
  uint64_t one_in = __atomic_load_n(&f->terms->stores_one_in, __ATOMIC_RELAXED);
  return q->kind == READ && __atomic_fetch_add(&f->scattered, 1, __ATOMIC_RELAXED) % one_in;
}

/* Fetch the pages of a request into their file, or into `content` unless that is NULL. */
static int fetch(faults *f, page_worker *worker, const struct question *q, void *content) {
  if (!content && __atomic_sub_fetch(&f->terms->credit, 1, __ATOMIC_RELAXED) < 0) return PAGES_OTHER;
  page_want want = {.extent = use(f, q->inode, q->first / EXTENT_PAGES), .content = content};
  if (!want.extent) return PAGES_OTHER;
  for (unsigned page = q->first % EXTENT_PAGES, left = q->pages; left; page++, left--) want.pages[page / 64] |= 1ULL << page % 64;
  int code = pages_fetch(f->terms, worker, &want, 1);
  uint64_t missing[PAGE_WORDS];
  find_missing(f->terms, want.extent, missing);
  for (int word = 0; word < PAGE_WORDS && code == PAGES_DONE; word++) {
    uint64_t wrong = content ? ~missing[word] : missing[word]; /* not a page of the image, or its file was renamed */
    if (want.pages[word] & wrong) code = PAGES_OTHER;
  }
  release(f, want.extent);
  return code;
}

static int answer(faults *f, page_worker *worker, page_asker *asker) {
  struct question q;
  struct {
    int32_t code;
    uint8_t content[READ_PAGES * IMAGE_PAGE];
  } reply;
  if (recv(asker->fd, &q, sizeof q, MSG_PEEK | MSG_DONTWAIT) != sizeof q || !is_scattered(asker, &q)) return PAGES_OTHER;
  int passes = passes_disk(f, &q), code = fetch(f, worker, &q, passes ? reply.content : NULL);
  if (code != PAGES_DONE) return code;
  reply.code = passes ? CONTENT : 0;
  size_t size = sizeof reply.code + (passes ? q.pages * IMAGE_PAGE : 0);
  asker->inode = q.inode, asker->scan_from = (uint64_t)q.first + q.pages, asker->scan_to = asker->scan_from + PAGE_SCAN;
  __atomic_fetch_add(&f->terms->answered, 1, __ATOMIC_RELAXED);
  if (recv(asker->fd, &q, sizeof q, MSG_DONTWAIT) != sizeof q || send(asker->fd, &reply, size, MSG_DONTWAIT | MSG_NOSIGNAL) != (ssize_t)size)
    shutdown(asker->fd, SHUT_RDWR); /* the process connects again, and repeats its request */
  return faults_listen(f, asker) ? PAGES_DONE : PAGES_OTHER;
}

int faults_serve(faults *f, page_worker *worker, int idle_ms) {
  for (;; worker->asker = NULL) {
    struct epoll_event event = {.data.ptr = worker->asker};
    int ready = worker->asker ? 1 : epoll_wait(f->epoll_fd, &event, 1, idle_ms);
    if (ready < 0 && errno == EINTR) continue;
    if (ready <= 0) return PAGES_IDLE;
    if (!event.data.ptr) return PAGES_ENDED;
    int code = answer(f, worker, worker->asker = event.data.ptr);
    if (code != PAGES_DONE) return code;
  }
}
