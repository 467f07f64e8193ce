/* Declares the library's plugins to mysqld. Their names must match host.py. */
#include "adjustments.h"
#include "boundaries.h"
#include "commits.h"
#include "conversions.h"
#include "histograms.h"
#include "innodb.h"
#include "logins.h"
#include "privileges.h"
#include "questions.h"
#include "rewrites.h"
#include "session.h"
#include "statements.h"

#define EXPORTED __attribute__((visibility("default")))

/* The agent sets these: see sql/aurora.py and sql/variables.py. */
static bool is_reader = true;
static char *server_id, *instances;
static struct plugin_variable *own_variables[] = {
    &(struct plugin_variable){.flags = BOOLEAN_VARIABLE, .name = "is_reader", .description = "Shown as innodb_read_only",
                              .global = {.value = &is_reader, .first_boolean = true}},
    &(struct plugin_variable){.flags = STRING_VARIABLE | OWNS_STRING, .name = "instances",
                              .description = "The rows of replica_host_status, in JSON",
                              .global = {.value = &instances, .first_string = "[]"}},
    &(struct plugin_variable){.flags = BOOLEAN_VARIABLE, .name = "early_lock_release",
                              .description = "A commit releases its locks at once, and only its answer waits for the volume",
                              .global = {.value = &releases_locks_early}},
    nullptr,
};
static struct plugin_variable *aurora_variables[] = {
    &(struct plugin_variable){.flags = STRING_VARIABLE | OWNS_STRING, .name = "server_id",
                              .description = "The name of the instance", .global = {.value = &server_id, .first_string = ""}},
    nullptr,
};

static int start(void *plugin [[maybe_unused]]) {
  configure_logins();
  configure_statements();
  find_read_only();
  find_commit_variables();
  return !(*setting("BOREALIS_PLUGIN_DUTIES") && find_services() && find_variables() && open_channels() &&
           redeclare_innodb_variables(&is_reader));
}

static int stop(void *plugin [[maybe_unused]]) {
  stop_filtering_errors();
  restore_innodb_variables();
  release_services();
  return 0;
}

static int notify(struct thread *thread, int event_class, const void *event) {
  if (event_class == TABLE_EVENTS) return on_table(thread, event);
  if (event_class == CONNECTION_EVENTS) {
    filter_errors();
    forget_restrictions();
    forget_definitions();
    guard_connection(event);
    return on_connection(event);
  }
  restore_restrictions(thread);
  restore_options(thread);
  if (event_class == COMMAND_EVENTS) {
    guard_command(thread, event);
    return close_before_command(thread, event);
  }
  if (event_class == STATEMENT_EVENTS) return close_before_statement(thread, event) || on_statement(thread, event);
  if (event_class != TEXT_EVENTS) return 0;
  const struct text_event *text = event;
  return text->step == BEFORE_PARSING ? on_text(thread, text) : on_parsed(thread, text->query);
}

static struct audit_hooks audit = {
    .interface = AUDIT_INTERFACE,
    .notify = notify,
    .wanted = {
        [CONNECTION_EVENTS] = CONNECTING | CONNECTED | CHANGED_USER | DISCONNECTED,
        [TEXT_EVENTS] = BEFORE_PARSING | AFTER_PARSING,
        [TABLE_EVENTS] = READS | INSERTS | UPDATES | DELETES,
        [COMMAND_EVENTS] = COMMAND_BEGINS | COMMAND_ENDED,
        [STATEMENT_EVENTS] = BEGINS | BEGINS_NESTED | ENDED | ENDED_NESTED,
    },
};

static struct status_variable status[] = {
    {.name = "Borealis_successes", .value = &successes, .type = UNSIGNED_64_BITS, .scope = GLOBAL_SCOPE},
    {.name = "Borealis_timeouts", .value = &timeouts, .type = UNSIGNED_64_BITS, .scope = GLOBAL_SCOPE},
    {0},
};

/* An account of this plugin has no password. It may store any text: Aurora's manual has AS 'RDS'. */
#pragma GCC diagnostic ignored "-Wunused-parameter"
static int hash_password(char *hash, unsigned *hash_size, const char *password, unsigned password_size) {
  return *hash_size = 0;
}
static int validate_hash(char *hash, unsigned size) { return 0; }
static int derive_salt(const char *hash, unsigned hash_size, unsigned char *salt, unsigned char *salt_size) {
  return *salt_size = 0;
}

static struct authentication_hooks authentication = {
    .interface = AUTHENTICATION_INTERFACE,
    .client_plugin = "mysql_clear_password",
    .authenticate = authenticate_by_token,
    .hash_password = hash_password,
    .validate_hash = validate_hash,
    .derive_salt = derive_salt,
};

/* The plugin "aurora" exists for the name of its variable. An audit plugin must want some event. */
static int ignore(struct thread *thread, int event_class, const void *event) { return 0; }
static struct audit_hooks idle = {.interface = AUDIT_INTERFACE, .notify = ignore, .wanted = {[CONNECTION_EVENTS] = CHANGED_USER}};

EXPORTED int _mysql_plugin_interface_version_ = PLUGIN_INTERFACE;
EXPORTED int _mysql_sizeof_struct_st_plugin_ = sizeof(struct plugin);
/* `licence` stays 0, which means neither GPL nor BSD (docs/design/mysql.md#licence). */
EXPORTED struct plugin _mysql_plugin_declarations_[] = {
    {.kind = AUDIT_PLUGIN, .hooks = &audit, .name = "borealis", .author = "Borealis", .version = 0x0100,
     .description = "Keeps all copies equal, and feeds the audit log", .start = start, .stop = stop, .status = status,
     .variables = own_variables},
    {.kind = AUDIT_PLUGIN, .hooks = &idle, .name = "aurora", .author = "Borealis", .version = 0x0100,
     .description = "Variables for tools that were written for Aurora", .variables = aurora_variables},
    {.kind = AUTHENTICATION_PLUGIN, .hooks = &authentication, .name = "AWSAuthenticationPlugin", .author = "Borealis",
     .version = 0x0100, .description = "Logins by token"},
    {0},
};
