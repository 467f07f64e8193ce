/* Limits the rate at which the sessions of a writer produce log. The library of an SQL engine links this file.

   Each thread is charged for its own log, one quantum at a time: it reserves the next free time slot (turn) on a shared
   clock, and sleeps until then. So the sessions share the rate evenly, and one that writes little waits seldom and briefly. */
#include "pressure.h"

#include <errno.h>

#define MAGIC "borealis-press-1" /* the layout of the table: change it with shared_pressure.py */
#define MS 1000000LL
#define QUANTUM (16ULL << 10)
#define BURST_NS (50 * MS) /* how long unused turns remain available */
#define STEP_NS (20 * MS)  /* the longest single sleep, after which the limit and cancellation are checked again */

static struct {
  char magic[16];
  uint64_t rate; /* bytes a second; 0: no limit */
  int64_t next_turn;
  uint64_t waited_ns; /* by all threads together */
  uint64_t is_short;
} *pressure;

static const struct {
  uint64_t credit;    /* bytes that a thread may owe without a pause */
  int64_t longest_ns; /* the rest is paid in later pauses */
} pauses[] = {
    [IN_STATEMENT] = {16 * QUANTUM, 50 * MS},
    [IN_TRANSACTION] = {16 * QUANTUM, 5000 * MS},
    [AFTER_TRANSACTION] = {QUANTUM, 5000 * MS},
};

static thread_local uint64_t debt; /* bytes */
static thread_local int64_t turn;  /* when the next quantum of it is paid; 0 if the thread has taken no turn */

__attribute__((constructor)) static void map_pressure(void) { pressure = map_table("BOREALIS_PRESSURE", MAGIC); }

static uint64_t read_rate(void) { return pressure ? __atomic_load_n(&pressure->rate, __ATOMIC_RELAXED) : 0; }

int is_throttled(void) { return read_rate() > 0; }
int is_volume_short(void) { return pressure && __atomic_load_n(&pressure->is_short, __ATOMIC_RELAXED); }
void charge_log(uint64_t bytes) { debt += bytes; }

int owes_pause(enum pause where) {
  if (is_throttled()) return debt >= pauses[where].credit;
  debt = 0;
  turn = 0;
  return 0;
}

static int64_t take_turn(int64_t now) {
  uint64_t rate = read_rate();
  int64_t length = rate ? (int64_t)(QUANTUM * 1000 * MS / rate) : 0;
  int64_t next = __atomic_load_n(&pressure->next_turn, __ATOMIC_RELAXED);
  int64_t own;
  do own = next > now - BURST_NS ? next : now - BURST_NS;
  while (!__atomic_compare_exchange_n(&pressure->next_turn, &next, own + length, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED));
  return own;
}

void pause_for_log(enum pause where, int (*is_interrupted)(void)) {
  int before = errno;
  int64_t until = read_clock() + pauses[where].longest_ns;
  while (owes_pause(where) && !(is_interrupted && is_interrupted())) {
    int64_t now = read_clock();
    if (now >= until) break;
    if (!turn) turn = take_turn(now);
    if (turn - now < MS) { /* a shorter sleep would cost more than it is worth */
      debt -= QUANTUM;
      turn = 0;
    } else {
      nanosleep(&(struct timespec){.tv_nsec = turn - now < STEP_NS ? turn - now : STEP_NS}, nullptr);
      __atomic_fetch_add(&pressure->waited_ns, (uint64_t)(read_clock() - now), __ATOMIC_RELAXED);
    }
  }
  errno = before;
}
