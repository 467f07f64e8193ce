/* The server's side of deferred files. borealis_engine/instance/cache/fetching/deferred_files.py answers.

   While the map `defers`, the file of a table may be absent although the database has it. So each call that takes a path
   first has the agent create that file, or all files of that folder. Without an answer the call fails with EIO, and never
   with ENOENT: the server would take a missing segment for the end of its table. */
#include "deferred_files.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "agent_request.h"
#include "shared_map.h"

static int defers(void) { return has_map() && get(&map->defers); }

static int exists(const char *path) {
  struct stat info;
  return !fstatat(AT_FDCWD, path, &info, AT_SYMLINK_NOFOLLOW);
}

/* Return the path in the data directory of the entry `name` of a folder, or nullptr unless a table could have that file.
   The result points into `buffer`. */
static char *find_table_file(const char *folder, const char *name, char buffer[PATH_MAX]) {
  if (!realpath(folder, buffer) || strlen(buffer) + strlen(name) + 2 > PATH_MAX) return nullptr;
  strcat(strcat(buffer, "/"), name);
  size_t start = strlen(map->data);
  return !strncmp(buffer, map->data, start) && matches(map->table_files, buffer + start) ? buffer + start : nullptr;
}

static char *resolve(const char *path, char buffer[PATH_MAX]) {
  const char *slash = strrchr(path, '/');
  if (!slash) return find_table_file(".", path, buffer);
  if (slash - path >= PATH_MAX) return nullptr;
  return find_table_file(strndupa(path, (size_t)(slash - path) + 1), slash + 1, buffer);
}

static int ask(const char *verb, const char *path) {
  int depth = leave_calls();
  int is_done = ask_agent(map->file_socket, verb, path, strlen(path));
  resume_calls(depth);
  return is_done;
}

/* A server keeps probing for files that no table has, such as further segments. The map remembers the answers. */
static int ask_once(const char *path) {
  uint64_t hash = 0xCBF29CE484222325ULL; /* FNV-1a */
  for (const char *at = path; *at; at++) hash = (hash ^ (unsigned char)*at) * 0x100000001B3ULL;
  uint64_t *answered = &map->answered[(hash ^ hash >> 32) % ANSWERS];
  if (get(answered) != hash && !ask("create", path)) return 0;
  put(answered, hash);
  return 1;
}

static int conclude(int is_done, int before) {
  errno = is_done ? before : EIO;
  return is_done ? 0 : -1;
}

int provide_file(const char *path) {
  if (!path || !defers()) return 0;
  int before = errno;
  char buffer[PATH_MAX];
  const char *inside = exists(path) ? nullptr : resolve(path, buffer);
  return conclude(!inside || ask_once(inside), before);
}

int prepare_deletion(const char *path) {
  if (provide_file(path)) return -1;
  if (!defers()) return 0;
  int before = errno;
  char buffer[PATH_MAX];
  const char *inside = exists(path) ? resolve(path, buffer) : nullptr;
  return conclude(!inside || ask("delete", inside), before);
}

static int provide_folder(const char *path) {
  if (!defers()) return 0;
  int before = errno;
  char buffer[PATH_MAX];
  char *inside = find_table_file(path, "1", buffer);
  char *slash = inside ? strrchr(inside, '/') : nullptr;
  if (slash) *slash = 0;
  return conclude(!slash || ask("list", inside), before);
}

DIR *opendir(const char *path) {
  NEXT(opendir);
  return provide_folder(path) ? nullptr : next(path);
}

int access(const char *path, int mode) {
  NEXT(access);
  return provide_file(path) ? -1 : next(path, mode);
}

int link(const char *from, const char *to) {
  NEXT(link);
  return provide_file(from) || provide_file(to) ? -1 : next(from, to);
}

int rename(const char *from, const char *to) {
  NEXT(rename);
  return prepare_deletion(from) || prepare_deletion(to) ? -1 : next(from, to);
}

/* Programs that were built for a glibc before 2.33 call the second form, which `dlsym` no longer finds. */
#define STAT(name, old_name, type, at, flags) \
  int name(const char *path, struct type *info) { return provide_file(path) ? -1 : at(AT_FDCWD, path, info, flags); } \
  int old_name(int version [[maybe_unused]], const char *path, struct type *info) { return name(path, info); }
STAT(stat, __xstat, stat, fstatat, 0)
STAT(lstat, __lxstat, stat, fstatat, AT_SYMLINK_NOFOLLOW)
STAT(stat64, __xstat64, stat64, fstatat64, 0)
STAT(lstat64, __lxstat64, stat64, fstatat64, AT_SYMLINK_NOFOLLOW)
