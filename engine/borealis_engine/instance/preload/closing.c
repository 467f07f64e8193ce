/* Determines which sessions the agent wants closed before a switchover (docs/design/commit-and-failover.md#client-handover).

   A young session is spared: its client may have connected for one transaction, which it has not begun yet. */
#include "closing.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>

#define MAGIC "borealis-close-1" /* the layout of the table: change it with shared_closing.py */

static struct {
  char magic[16];
  uint32_t users; /* processes that have loaded the library, not by fork */
  uint32_t young_ms;
  uint32_t closes_all;
  uint32_t closes_peer; /* the size of the address in `peer`, whose sessions close; 0: there is none */
  uint8_t peer[16];
  uint32_t accepted_ms[65536]; /* by the client's port. A later client with the same port makes a session young again */
} *closing;

union address {
  struct sockaddr any;
  struct sockaddr_in v4;
  struct sockaddr_in6 v6; /* its port has the same offset */
};

__attribute__((constructor)) static void map_closing(void) {
  closing = map_table("BOREALIS_CLOSING", MAGIC);
  if (closing) __atomic_fetch_add(&closing->users, 1, __ATOMIC_RELAXED);
}

static uint32_t read_ms(void) { return (uint32_t)(read_clock() / 1000000); }
static int is_tcp(const union address *address) { return address->any.sa_family == AF_INET || address->any.sa_family == AF_INET6; }

/* Get the client's TCP address. Return 0 for a session of the agent, which uses a unix socket. */
static int find_client(int fd, union address *client) {
  socklen_t size = sizeof *client;
  int before = errno;
  int is_found = !getpeername(fd, &client->any, &size) && is_tcp(client);
  errno = before;
  return is_found;
}

/* The option is set after `bind`, so a second server still finds the port taken. */
void share_port(int fd) {
  union address own;
  socklen_t size = sizeof own;
  if (closing && !getsockname(fd, &own.any, &size) && is_tcp(&own)) setsockopt(fd, SOL_SOCKET, SO_REUSEPORT, &(int){1}, sizeof(int));
}

void note_arrival(int fd) {
  union address client;
  if (closing && find_client(fd, &client)) closing->accepted_ms[ntohs(client.v4.sin_port)] = read_ms();
}

static int is_peer(const union address *client, uint32_t size) {
  if (client->any.sa_family == AF_INET) return size == 4 && !memcmp(closing->peer, &client->v4.sin_addr, 4);
  return size == 16 && !memcmp(closing->peer, &client->v6.sin6_addr, 16);
}

int borealis_must_close(int fd) {
  if (!closing) return 0;
  uint32_t closes_all = __atomic_load_n(&closing->closes_all, __ATOMIC_ACQUIRE);
  uint32_t peer_size = __atomic_load_n(&closing->closes_peer, __ATOMIC_ACQUIRE);
  union address client;
  if (!(closes_all || peer_size) || !find_client(fd, &client)) return 0;
  return (closes_all || is_peer(&client, peer_size)) && read_ms() - closing->accepted_ms[ntohs(client.v4.sin_port)] >= closing->young_ms;
}
