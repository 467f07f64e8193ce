/* Carries the connections between zones, and delays each byte by DELAY_NS in each direction.

   A connection begins with the `sockaddr_in` of its destination (latency.c). One thread serves each direction. It goes on
   reading while earlier bytes wait, so the delay does not limit the rate. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PIECES = 32, PIECE_SIZE = 1 << 17 }; /* that may be under way in one direction */
#define SECOND 1000000000LL

struct piece {
  long long due;
  ssize_t size;
  char data[PIECE_SIZE];
};

struct direction {
  int from, to;
};

static long long now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * SECOND + time.tv_nsec;
}

static void *carry(void *given) {
  const struct direction *way = given;
  struct piece *pieces = malloc(PIECES * sizeof *pieces);
  unsigned first = 0, end = 0;
  for (int is_open = pieces != nullptr; is_open || first != end;) {
    struct piece *oldest = &pieces[first % PIECES], *next = &pieces[end % PIECES];
    long long left = first == end ? SECOND - 1 : oldest->due - now();
    struct pollfd input = {is_open && end - first < PIECES ? way->from : -1, POLLIN, 0};
    if (left <= 0) {
      if (send(way->to, oldest->data, (size_t)oldest->size, MSG_NOSIGNAL) != oldest->size) break;
      if (++first == end) first = end = 0; /* the same memory again */
    } else if (ppoll(&input, 1, &(struct timespec){.tv_nsec = left}, nullptr) > 0) {
      next->due = now() + DELAY_NS;
      next->size = recv(way->from, next->data, PIECE_SIZE, 0);
      end += is_open = next->size > 0;
    }
  }
  shutdown(way->to, SHUT_RDWR);
  free(pieces);
  return nullptr;
}

static void *serve(void *given) {
  int near = (int)(long)given, far = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  struct sockaddr_in target;
  struct direction out = {near, far}, back = {far, near};
  pthread_t other;
  setsockopt(near, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  setsockopt(far, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  if (recv(near, &target, sizeof target, MSG_WAITALL) == sizeof target &&
      ntohl(target.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET && !connect(far, &target, sizeof target) &&
      !pthread_create(&other, nullptr, carry, &back)) {
    carry(&out);
    pthread_join(other, nullptr);
  }
  close(near);
  close(far);
  return nullptr;
}

int main(void) {
  struct sockaddr_in address = {AF_INET, htons(RELAY_PORT), {htonl(INADDR_LOOPBACK)}, {0}};
  int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  prctl(PR_SET_TIMERSLACK, 1);
  setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (!bind(listener, &address, sizeof address) && !listen(listener, SOMAXCONN)) {
    pthread_t thread;
    for (long line; (line = accept(listener, nullptr, nullptr)) >= 0 && !pthread_create(&thread, nullptr, serve, (void *)line);)
      pthread_detach(thread);
  }
  perror("relay");
  return 1;
}
