/* Lets a server receive its client connections from the agent, which listens on the port itself.
   See docs/design/instances.md#pause-and-resume.

   The server's listening socket is replaced by a unix datagram socket. Each datagram carries the descriptor of one
   connection, so the server sees the client's own address, and no byte passes through the agent. Without the two
   environment variables, the server listens itself. */
#include "preload.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "closing.h"

static int inbox = -1; /* the descriptor that the server believes to be its listening socket */

static int is_clients_port(const struct sockaddr *address) {
  const char *port = getenv("BOREALIS_HANDOVER_PORT");
  if (!port || !address || (address->sa_family != AF_INET && address->sa_family != AF_INET6)) return 0;
  return ntohs(((const struct sockaddr_in *)address)->sin_port) == atoi(port); /* at the same offset for IPv6 */
}

int bind(int fd, __CONST_SOCKADDR_ARG address, socklen_t size) {
  NEXT(bind);
  const char *path = getenv("BOREALIS_HANDOVER");
  struct sockaddr_un place = {.sun_family = AF_UNIX};
  if (!path || !is_clients_port(address.__sockaddr__)) return next(fd, address, size);
  if (strlen(path) >= sizeof place.sun_path) return errno = ENAMETOOLONG, -1;
  strcpy(place.sun_path, path);
  unlink(path);
  int made = socket(AF_UNIX, SOCK_DGRAM, 0);
  if (made < 0) return -1;
  int failed = next(made, (struct sockaddr *)&place, sizeof place) || dup2(made, fd) < 0, cause = errno;
  close(made);
  if (failed) return errno = cause, -1;
  inbox = fd;
  return 0;
}

int listen(int fd, int backlog) {
  NEXT(listen);
  share_port(fd);
  return fd == inbox ? 0 : next(fd, backlog);
}

static int receive_client(int fd, __SOCKADDR_ARG address, socklen_t *size) {
  char byte;
  union {
    struct cmsghdr header;
    char space[CMSG_SPACE(sizeof(int))];
  } control;
  struct iovec data = {&byte, 1};
  struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
  int client;
  if (recvmsg(fd, &message, MSG_DONTWAIT) < 0) return -1;
  if (!CMSG_FIRSTHDR(&message)) return errno = EMFILE, -1; /* the kernel has dropped the descriptor */
  memcpy(&client, CMSG_DATA(&control.header), sizeof client);
  if (!address.__sockaddr__ || !getpeername(client, address, size)) return client;
  close(client);
  return errno = ECONNABORTED, -1;
}

int accept(int fd, __SOCKADDR_ARG address, socklen_t *size) {
  NEXT(accept);
  int client = fd == inbox ? receive_client(fd, address, size) : next(fd, address, size);
  if (client >= 0) note_arrival(client);
  return client;
}
