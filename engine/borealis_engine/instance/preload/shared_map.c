/* Maps the table of missing pages into a process of the server, and tells the agent when a call on a file begins and ends.

   A process leaves its call before any wait, so that the agent never waits for long. It must check the pages again
   afterwards. Each thread counts as a process of its own here. */
#include "shared_map.h"

#include <fnmatch.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "waits.h"

#define STRIDE 4099 /* entries between those of neighbouring process ids, which would otherwise share a cache line */

struct map *map;

int has_map(void) {
  static int initialized;
  if (!initialized) {
    initialized = 1;
    struct map *head = map_table("BOREALIS_MISSING_PAGES", MISSING_MAGIC);
    struct map *whole = head ? mremap(head, sizeof *head, head->length, MREMAP_MAYMOVE) : nullptr;
    if (whole == MAP_FAILED) die(strerror(errno));
    if (whole) __atomic_fetch_add(&whole->users, 1, __ATOMIC_RELAXED);
    map = whole;
  }
  return map != nullptr;
}

static thread_local struct process *self;        /* NULL until the first call of this thread */
static thread_local volatile sig_atomic_t depth; /* a signal handler may interrupt a call with another one */

static void forget_parent(void) {
  self = nullptr;
  depth = 0;
}

/* The linker only warns if it cannot load a library, and the server would then read holes. So the agent checks `users`. */
__attribute__((constructor)) static void register_process(void) {
  if (has_map() && pthread_atfork(nullptr, nullptr, forget_parent)) die("out of memory");
}

static struct process *find_entry(void) {
  uint64_t pid = (uint64_t)gettid(); /* `kill` finds a thread by it, too */
  for (uint64_t at = pid * STRIDE;; at += STRIDE) {
    struct process *entry = &map->processes[at % PROCESSES];
    uint64_t owner = get(&entry->pid);
    if (owner && owner != pid && !is_dead(owner)) continue;
    if (!__atomic_compare_exchange_n(&entry->pid, &owner, pid, 0, __ATOMIC_SEQ_CST, __ATOMIC_RELAXED)) continue;
    put(&entry->call, 0); /* the previous owner may have died during a call */
    return entry;
  }
}

void begin_call(void) {
  static thread_local uint64_t calls;
  if (!self) self = find_entry();
  depth++;
  if (!get(&self->call)) put(&self->call, ++calls); /* the agent sees this call, or this call sees the agent's marks */
}

void end_call(void) {
  if (depth && !--depth) __atomic_store_n(&self->call, 0, __ATOMIC_RELEASE);
}

int leave_calls(void) {
  int before = depth;
  if (before) {
    depth = 1;
    end_call();
  }
  begin_wait();
  return before;
}

void resume_calls(int before) {
  end_wait();
  if (!before) return;
  begin_call();
  depth = before;
}

int connect_to(const char *path) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  memcpy(address.sun_path, path, sizeof address.sun_path);
  int line = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  while (line >= 0 && connect(line, (struct sockaddr *)&address, sizeof address)) {
    if (errno != EAGAIN && errno != EINTR) {
      close(line);
      return -1;
    }
    nap(); /* many processes ask at once */
  }
  return line;
}

int matches(const char *patterns, const char *path) {
  for (const char *pattern = patterns; *pattern; pattern += strlen(pattern) + 1)
    if (!fnmatch(pattern, path, 0)) return 1;
  return 0;
}
