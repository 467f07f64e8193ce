#include "server.h"

#include <string.h>

static const struct attribute_service *attributes;
static const struct string_factory *strings;
static const struct string_converter *converter;

bool find_services(void) {
  const struct registry *registry = mysqld_registry();
  bool found = !registry->acquire("mysql_thd_attributes", (const void **)&attributes) &&
               !registry->acquire("mysql_string_factory", (const void **)&strings) &&
               !registry->acquire("mysql_string_converter", (const void **)&converter);
  mysqld_release_registry(registry);
  return found;
}

/* At shutdown, mysqld logs an error if one of its services is still referenced. */
void release_services(void) {
  const struct registry *registry = mysqld_registry();
  if (attributes) registry->release(attributes);
  if (strings) registry->release(strings);
  if (converter) registry->release(converter);
  mysqld_release_registry(registry);
}

static struct text text_attribute(struct thread *thread, const char *name) {
  struct text value = {"", 0};
  attributes->get(thread, name, &value);
  return value;
}

static bool flag_attribute(struct thread *thread, const char *name) {
  bool value = false;
  attributes->get(thread, name, &value);
  return value;
}

struct text command_name(struct thread *thread) { return text_attribute(thread, "sql_command"); }

struct text query_charset(struct thread *thread) { return text_attribute(thread, "query_charset"); }

struct text database_name(struct thread *thread, char buffer[NAME_SIZE]) {
  void *name = nullptr;
  buffer[0] = 0;
  if (!attributes->get(thread, "schema", &name)) {
    converter->to_buffer(name, buffer, NAME_SIZE, "binary"); /* its bytes are UTF-8, but not marked as such */
    strings->destroy(name);
  }
  return (struct text){buffer, strnlen(buffer, NAME_SIZE)};
}

static void read_right(struct thread *thread, const char *name, void *value) {
  void *rights = nullptr;
  if (!mysqld_rights(thread, &rights)) mysqld_right(rights, name, value);
}

struct text definer_name(struct thread *thread) {
  struct text name = {"", 0};
  read_right(thread, "priv_user", &name);
  return name;
}

bool is_servers_own(struct thread *thread) {
  bool without_account = false;
  read_right(thread, "is_skip_grants_user", &without_account);
  return without_account || mysqld_is_applier(thread) || mysqld_is_starting(thread) ||
         flag_attribute(thread, "is_upgrade_thread") || flag_attribute(thread, "is_init_file_thread");
}
