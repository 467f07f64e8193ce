/* The server's side of missing pages: waits for those that it reads, and claims those that it writes.

   A process that reads a missing page asks the agent over a unix socket and waits. The agent fetches the page and
   writes it with `borealis_fill`. A page that cannot be had is an error of the call (EIO), never a hole: the server
   would take zeros for an empty page.

   Where pages are evicted, a process says when a call on a file begins and ends. It never waits in between, so that the
   agent does not have to wait for long. What it has seen before a wait no longer counts.

   Each thread counts as a process of its own here.

   A claim is lost only with its process. The server must then end as a whole, and its directory is deleted. */
#include "missing_pages.h"

#include <pthread.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "missing_map.h"
#include "page_question.h"

static struct map *map; /* NULL until the first call, and if nothing is missing */

int pages_missing(void) {
  static int looked;
  if (!looked) {
    looked = 1;
    map = map_table("BOREALIS_MISSING_PAGES", MISSING_MAGIC);
    if (map) __atomic_fetch_add(&map->users, 1, __ATOMIC_RELAXED);
  }
  return map && (map->evicts || get(&map->missing));
}

int may_lack_pages(const struct stat *file) { return pages_missing() && file->st_dev == map->device; }

/* --- calls under way */

static __thread struct process *self;        /* NULL until the first call of this thread */
static __thread volatile sig_atomic_t depth; /* a signal handler may interrupt a call with another one */
static pthread_key_t connected;              /* points to a thread's connection to the agent, which ends with it */
static void hang_up(void *line) { close(*(int *)line); }
static void forget_parent(void) { self = NULL, depth = 0; }

/* The linker only warns of a library that it cannot load, and the server would read holes. So the agent looks at `users`. */
__attribute__((constructor)) static void show_up(void) {
  if (pages_missing() && (pthread_atfork(NULL, NULL, forget_parent) || pthread_key_create(&connected, hang_up)))
    die("out of memory");
}

static struct process *find_entry(void) {
  uint64_t pid = (uint64_t)gettid(); /* `kill` finds a thread by it, too */
  for (uint64_t at = pid;; at++) {
    struct process *entry = &map->processes[at % PROCESSES];
    uint64_t owner = get(&entry->pid);
    if (owner && owner != pid && !is_dead(owner)) continue;
    if (!__atomic_compare_exchange_n(&entry->pid, &owner, pid, 0, __ATOMIC_ACQ_REL, __ATOMIC_RELAXED)) continue;
    __atomic_store_n(&entry->call, 0, __ATOMIC_RELEASE); /* the dead one may have left a call */
    return entry;
  }
}

void begin_call(void) {
  static __thread uint64_t calls;
  if (!map || !map->evicts) return;
  if (!self) self = find_entry();
  depth++;
  if (!get(&self->call)) __atomic_store_n(&self->call, ++calls, __ATOMIC_RELEASE);
  __atomic_thread_fence(__ATOMIC_SEQ_CST); /* the agent sees this call, or this call sees the agent's lock */
}

void end_call(void) {
  if (depth && !--depth) __atomic_store_n(&self->call, 0, __ATOMIC_RELEASE);
}

/* --- questions to the agent */

/* Return the connection of this thread, or -1. Children must not share that of their parent. */
static int connect_agent(int anew) {
  static __thread int line = -1;
  static __thread pid_t owner;
  if (line >= 0 && owner == getpid() && !anew) return line;
  if (line >= 0) close(line);
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  memcpy(address.sun_path, map->socket, sizeof address.sun_path);
  line = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  owner = getpid();
  pthread_setspecific(connected, &line);
  while (line >= 0 && connect(line, (struct sockaddr *)&address, sizeof address)) {
    if (errno == EAGAIN || errno == EINTR) {
      nap(); /* many processes ask at once */
      continue;
    }
    close(line);
    line = -1;
  }
  return line;
}

static int tell(int line, const struct question *question) { /* whether all of it was sent */
  ssize_t done;
  do done = send(line, question, sizeof *question, MSG_NOSIGNAL);
  while (done < 0 && errno == EINTR);
  return done == sizeof *question;
}

static int receive(int line, void *data, size_t size) { /* whether all of it has come */
  for (size_t have = 0; have < size;) {
    ssize_t done = recv(line, (char *)data + have, size - have, MSG_WAITALL);
    if (!done || (done < 0 && errno != EINTR)) return 0;
    if (done > 0) have += (size_t)done;
  }
  return 1;
}

/* Return the agent's answer, or -1 if nobody answers. */
static int exchange(int line, const struct question *question, void *content) {
  int32_t answer;
  if (!tell(line, question) || !receive(line, &answer, sizeof answer)) return -1;
  return answer != CONTENT || receive(line, content, question->pages * PAGE) ? answer : -1;
}

static int ask(const struct question *question, void *content) {
  for (int anew = 0; anew < 2; anew++) {
    int line = connect_agent(anew);
    int answer = line < 0 ? -1 : exchange(line, question, content);
    if (answer >= 0) return answer;
  }
  return EIO;
}

static struct question ask_for(uint64_t inode, uint64_t first, uint64_t last, enum kind kind) {
  return (struct question){.inode = inode, .first = first, .pages = last - first, .kind = kind};
}

/* --- for reading */

enum state { THERE, BUSY, ABSENT }; /* BUSY: somebody writes some of the pages, or takes them away */

static enum state look_at(uint64_t inode, uint64_t first, uint64_t last) {
  enum state state = THERE;
  for (struct walk walk = walk_over(map, inode, first, last); step(&walk);) {
    uint64_t *claimed = walk.bits, *present = walk.bits + PRESENT * WORDS, *used = walk.bits + USED * WORDS;
    if (get(&map->locked) == walk.place + 1) {
      state = BUSY;
      continue;
    }
    uint64_t missing = walk.mask & ~get(present);
    if (missing & ~get(claimed) & ~get(present)) return ABSENT;
    if (missing) state = BUSY;
    if (map->evicts && (get(used) & walk.mask) != walk.mask) add_bits(used, walk.mask);
  }
  return state;
}

/* Ask, or only nap without a question. The agent must not wait for this process meanwhile. */
static int wait_outside(const struct question *question, void *content) {
  int before = depth, answer = 0;
  if (before) depth = 1, end_call();
  if (question)
    answer = ask(question, content);
  else
    nap();
  if (before) begin_call(), depth = before;
  if (answer && answer != CONTENT) errno = EIO;
  return answer;
}

/* Wait until something has changed. Return -1 with errno EIO if pages cannot be had. */
static int await_change(enum state state, uint64_t inode, uint64_t first, uint64_t last) {
  struct question question = ask_for(inode, first, last, FETCH);
  return wait_outside(state == ABSENT ? &question : NULL, NULL) ? -1 : 0;
}

/* A page that is absent has never been written here, so the image has what the file would have at this moment. */
int read_past_disk(uint64_t inode, uint64_t start, size_t size, void *data) {
  uint64_t first = start / PAGE, last = first + size / PAGE;
  if (!map->evicts || start % PAGE || size % PAGE || !size || size > READ_PAGES * PAGE) return 0;
  for (uint64_t page = first; page < last; page++)
    if (look_at(inode, page, page + 1) != ABSENT) return 0;
  struct question question = ask_for(inode, first, last, READ);
  int answer = wait_outside(&question, data);
  return answer == CONTENT ? 1 : answer ? -1 : 0;
}

int fetch_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  for (enum state state; (state = look_at(inode, first, last)) != THERE;)
    if (await_change(state, inode, first, last)) return -1;
  return 0;
}

void expect_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  if (look_at(inode, first, last) != ABSENT) return;
  struct question question = ask_for(inode, first, last, EXPECT);
  int line = connect_agent(0);
  /* This waits while the socket is full: replay announces hundreds of pages at once, and each lost hint would stop it */
  if (line >= 0 && !tell(line, &question)) connect_agent(1);
}

/* --- for writing: claim, call, settle */

/* Give up the claims on pages that are not present. */
static void unclaim(uint64_t inode, uint64_t first, uint64_t last) {
  for (struct walk walk = walk_over(map, inode, first, last); step(&walk);)
    drop_bits(walk.bits, walk.mask & ~get(walk.bits + PRESENT * WORDS));
}

/* Claim all of the pages that are not present, or none. */
static enum state claim(uint64_t inode, uint64_t first, uint64_t last) {
  for (struct walk walk = walk_over(map, inode, first, last); step(&walk);) {
    uint64_t before = walk.mask, theirs = walk.mask;
    if (get(&map->locked) != walk.place + 1) {
      if (map->evicts) add_bits(walk.bits + WRITTEN * WORDS, walk.mask);
      before = __atomic_fetch_or(walk.bits, walk.mask, __ATOMIC_ACQ_REL);
      theirs = walk.mask & before & ~get(walk.bits + PRESENT * WORDS);
    }
    if (theirs) {
      drop_bits(walk.bits, walk.mask & ~before);
      unclaim(inode, first, walk.first);
      return BUSY;
    }
  }
  return THERE;
}

/* Only the ends of [start, end) can be parts of pages, whose other parts have to be there. */
int claim_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  for (;;) {
    uint64_t part = start % PAGE ? first : last - 1;
    enum state state = start % PAGE ? look_at(inode, first, first + 1) : THERE;
    if (state == THERE && end % PAGE) state = look_at(inode, part = last - 1, last);
    if (state == THERE) state = claim(inode, first, last);
    if (state == THERE) return 0;
    if (await_change(state, inode, part, part + 1)) return -1;
  }
}

/* End the claim of [start, end): pages below `done` were written as a whole, and the others are missing as before. */
void settle_pages(uint64_t inode, uint64_t start, uint64_t end, uint64_t done) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE, written = done / PAGE;
  if (written < first) written = first;
  if (written > last) written = last;
  for (struct walk walk = walk_over(map, inode, first, written); step(&walk);) set_present(map, walk.bits, walk.mask);
  unclaim(inode, written, last);
}
