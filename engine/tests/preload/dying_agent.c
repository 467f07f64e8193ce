/* Answers one question with the library's own `borealis_fill`, and gets SIGKILL at the step that its argument names.

   Its directory has the map and the file 0, whose first page is asked for. It prints a line once it listens. */
#include "missing_map.h"

#include <assert.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static const char *last;

static void reach(const char *name) {
  if (!strcmp(name, last)) raise(SIGKILL);
}

static ssize_t write_in_steps(int fd, const void *data, size_t size, off_t offset) {
  reach("claimed");
  assert(pwrite(fd, data, size / 2, offset) > 0);
  reach("half written");
  ssize_t done = pwrite(fd, data, size, offset);
  reach("written");
  return done;
}

#define pwrite write_in_steps
#include "resident_pages.c"

int main(int count, char **arguments) {
  last = arguments[count - 1];
  int shared = open(".cache/map", O_RDWR), listener = socket(AF_UNIX, SOCK_STREAM, 0);
  struct map *map = mmap(nullptr, lseek(shared, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, shared, 0);
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  memcpy(address.sun_path, map->page_socket, sizeof address.sun_path);
  assert(!bind(listener, (struct sockaddr *)&address, sizeof address) && !listen(listener, 1));
  assert(write(STDOUT_FILENO, "\n", 1) == 1);
  uint64_t question[3]; /* it begins with the inode */
  assert(read(accept(listener, nullptr, nullptr), question, sizeof question) == sizeof question);
  reach("asked");
  char page[PAGE];
  borealis_fill(map, question[0], open("0", O_RDWR), 0, 1, memset(page, 1, PAGE));
  reach("present");
  return 1;
}
