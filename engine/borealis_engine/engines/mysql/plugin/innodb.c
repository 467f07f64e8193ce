#include "innodb.h"

#include <string.h>

enum { NUMBERING = 3 };
static struct {
  const char *name;
  unsigned long pinned; /* never change these: stored log must give the same numbers in every release */
  struct plugin_variable *variable;
} numbering[NUMBERING] = {
    {.name = "innodb_parallel_read_threads", .pinned = 1},
    {.name = "innodb_ddl_threads", .pinned = 4},
    {.name = "innodb_ddl_buffer_size", .pinned = 1 << 20},
};
static thread_local bool is_pinned;
static thread_local unsigned long unpinned[NUMBERING];

static struct plugin_variable *strict_mode, *read_only;
static void *own_read_only;

static struct plugin_variable *find(const char *name, int kind) {
  for (struct plugin_variable **each = mysqld_innodb.variables; *each; each++)
    if (!strcmp((*each)->name, name) && ((*each)->flags & (VARIABLE_TYPES | OF_SESSION)) == kind) return *each;
  return nullptr;
}

bool redeclare_innodb_variables(bool *is_reader) {
  strict_mode = find("innodb_strict_mode", BOOLEAN_VARIABLE | OF_SESSION);
  read_only = find("innodb_read_only", BOOLEAN_VARIABLE);
  if (!strict_mode || !read_only) return false;
  for (size_t i = 0; i < NUMBERING; i++)
    if (!(numbering[i].variable = find(numbering[i].name, LONG_VARIABLE | OF_SESSION))) return false;
  strict_mode->check = mysqld_check_boolean;
  own_read_only = read_only->global.value;
  read_only->global.value = is_reader;
  return true;
}

void restore_innodb_variables(void) {
  if (own_read_only) read_only->global.value = own_read_only;
}

bool *innodb_strict_mode(struct thread *thread) {
  return strict_mode->session_boolean.find(thread, strict_mode->session_boolean.offset);
}

static unsigned long *find_value(struct thread *thread, const struct plugin_variable *variable) {
  return variable->session_long.find(thread, variable->session_long.offset);
}

void pin_numbering(struct thread *thread) {
  for (size_t i = 0; i < NUMBERING && !is_pinned; i++) {
    unsigned long *value = find_value(thread, numbering[i].variable);
    unpinned[i] = *value;
    *value = numbering[i].pinned;
  }
  is_pinned = true;
}

void unpin_numbering(struct thread *thread) {
  for (size_t i = 0; i < NUMBERING && is_pinned; i++) *find_value(thread, numbering[i].variable) = unpinned[i];
  is_pinned = false;
}
