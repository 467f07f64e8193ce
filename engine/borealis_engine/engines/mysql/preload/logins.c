/* Refuses clients while the instance could give them old data.

   A client gets an error in place of the greeting, as it does from a mysqld that has too many connections. */
#include "preload.h"

#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lease.h"

#define SERVER_OFFLINE 3032 /* ER_SERVER_OFFLINE_MODE */
#define HEADER 4            /* of a packet: its length in three bytes, and its sequence number */
#define TEXT_AT (HEADER + 3)

static const char *const REASONS[] = {
  [STARTING] = "has not caught up with the volume yet",
  [FORMER_WRITER] = "is no longer the writer, and waits for the operator to move the writer endpoint",
};

static void send_refusal(int client, enum refusal refusal) {
  uint8_t packet[256] = {[HEADER] = 0xFF, SERVER_OFFLINE & 0xFF, SERVER_OFFLINE >> 8};
  int size = TEXT_AT + snprintf((char *)packet + TEXT_AT, sizeof packet - TEXT_AT,
                                "The server is starting up: this instance %s", REASONS[refusal]);
  packet[0] = size - HEADER;
  send(client, packet, size, MSG_NOSIGNAL | MSG_DONTWAIT);
}

static int is_of_agent(int fd) {
  struct sockaddr_storage address;
  socklen_t size = sizeof address;
  return !getsockname(fd, (struct sockaddr *)&address, &size) && address.ss_family == AF_UNIX;
}

int accept(int fd, __SOCKADDR_ARG address, socklen_t *size) {
  NEXT(accept);
  int client = next(fd, address, size);
  if (client < 0 || is_of_agent(client)) return client;
  enum refusal refusal = judge_client();
  if (!refusal) return client;
  send_refusal(client, refusal);
  close(client);
  errno = ECONNABORTED;
  return -1;
}
