/* Makes the timeouts of Python's locks independent of the wall clock.
 *
 * conda-forge builds Python for a C library without sem_clockwait. Its locks therefore wait with sem_timedwait, and a
 * clock that is set back by an hour would stall a storage node's timers for an hour. Only Python links this library.
 */
#define _GNU_SOURCE
#include <semaphore.h>
#include <time.h>

constexpr long SECOND_NS = 1'000'000'000;

int sem_timedwait(sem_t *restrict semaphore, const struct timespec *restrict deadline) {
  struct timespec wall;
  struct timespec end;
  clock_gettime(CLOCK_REALTIME, &wall);
  clock_gettime(CLOCK_MONOTONIC, &end);
  long nanoseconds = end.tv_nsec + deadline->tv_nsec - wall.tv_nsec + SECOND_NS; /* one is borrowed, so it is positive */
  end.tv_sec += deadline->tv_sec - wall.tv_sec - 1 + nanoseconds / SECOND_NS;
  end.tv_nsec = nanoseconds % SECOND_NS;
  return sem_clockwait(semaphore, CLOCK_MONOTONIC, &end);
}
