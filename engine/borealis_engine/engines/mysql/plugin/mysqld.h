/* The binary interface between mysqld 8.4 or 9.7 and a plugin, as far as this plugin uses it. It is declared by hand, because
   packages of MySQL have no headers for server plugins (docs/design/mysql.md#licence).

   mysqld refuses a plugin whose three version numbers do not fit its own, and the linker one whose symbols it lacks.
   `PluginHost.require_loaded` notices both. */
#ifndef BOREALIS_MYSQLD_H
#define BOREALIS_MYSQLD_H
#include <stddef.h>

enum { PLUGIN_INTERFACE = 0x010B, AUDIT_INTERFACE = 0x0401, AUTHENTICATION_INTERFACE = 0x0201 };
/* error numbers */
enum { TOO_MANY_CONNECTIONS = 1040, ACCESS_DENIED = 1045, NOT_SUPPORTED = 1235, TLS_REQUIRED = 3159 };
enum { LOCK_TIMEOUT = 1205, INTERRUPTED = 1317, QUERY_TIMEOUT = 3024, CANNOT_CONVERT = 3854 };
enum { OVER_TCP = 1, OVER_UNIX_SOCKET = 2, OVER_TLS = 4 };
enum { ANSI = 1 << 18, NO_ENGINE_SUBSTITUTION = 1 << 30 }; /* bits of sql_mode */
enum { QUOTE_SHOW_CREATE = 1 << 11 };                      /* a bit of the session's options */
enum { ALTER_PRIVILEGE = 1 << 13, CREATE_USER_PRIVILEGE = 1 << 25 };
enum { SESSION_VALUE = 1 };

struct thread; /* a session, as mysqld knows it */
struct variable; /* a system variable */
struct restrictions { /* storage for an account's partial revokes; only mysqld's functions access it */
  alignas(max_align_t) char opaque[256];
};
struct text {
  const char *bytes; /* may be nullptr if `size` is 0 */
  size_t size;
};

enum { AUDIT_PLUGIN = 5, AUTHENTICATION_PLUGIN = 7 };
struct plugin {
  int kind;
  const void *hooks;
  const char *name, *author, *description;
  int licence;
  int (*start)(void *);
  int (*may_uninstall)(void *), (*stop)(void *);
  unsigned version;
  struct status_variable *status; /* up to one without a name */
  struct plugin_variable **variables; /* up to NULL; mysqld puts the plugin's name before theirs */
  void *unused[2];
};

enum { BOOLEAN_VARIABLE = 1, LONG_VARIABLE = 3, STRING_VARIABLE = 5, VARIABLE_TYPES = 0x7f };
enum { OF_SESSION = 0x100, OWNS_STRING = 0x8000 };
struct plugin_variable {
  int flags;
  const char *name, *description;
  int (*check)(struct thread *, struct plugin_variable *, void *checked, void *value);
  void *update;
  union {
    struct {
      void *value;
      union {
        const char *first_string;
        bool first_boolean;
      };
    } global;
    struct {
      int offset;
      bool first;
      bool *(*find)(struct thread *, int offset);
    } session_boolean;
    struct {
      int offset;
      unsigned long first, least, most, step;
      unsigned long *(*find)(struct thread *, int offset);
    } session_long;
  };
};

enum { UNSIGNED_64_BITS = 4, GLOBAL_SCOPE = 1 };
struct status_variable {
  const char *name;
  void *value;
  int type, scope;
};

enum { CONNECTION_EVENTS = 1, TEXT_EVENTS = 2, TABLE_EVENTS = 4, COMMAND_EVENTS = 8, STATEMENT_EVENTS = 9 };
enum { EVENT_CLASSES = 13 };
struct audit_hooks {
  int interface;
  void (*release)(struct thread *);
  int (*notify)(struct thread *, int event_class, const void *event); /* not 0: abort the login or the statement */
  unsigned long wanted[EVENT_CLASSES];                                /* the steps of each class, as bits */
};

enum { CONNECTED = 1, DISCONNECTED = 2, CHANGED_USER = 4, CONNECTING = 8 };
struct connection_event {
  int step, error;
  unsigned long id;
  struct text user, account, external_user, proxy_user, host, address, database;
  int transport;
};

enum { BEFORE_PARSING = 1, AFTER_PARSING = 2, REPLACED = 1 };
struct text_event {
  int step;
  int *outcome;
  struct text query;        /* all that the client has sent and that has not run yet */
  struct text *replacement; /* from `mysqld_copy`; mysqld frees it */
};

enum { COMMAND_BEGINS = 1, COMMAND_ENDED = 2 }; /* a command of the protocol, such as the one that prepares a statement */
enum { USE_COMMAND = 2, QUERY_COMMAND = 3, CONNECT_COMMAND = 11, PING_COMMAND = 14, RESET_SESSION_COMMAND = 31 };
enum { PREPARE_COMMAND = 22, EXECUTE_COMMAND = 23, RESET_STATEMENT_COMMAND = 26, FETCH_COMMAND = 28 };
struct command_event {
  int step, error;
  unsigned long id;
  int command;
};

enum { BEGINS = 1, BEGINS_NESTED = 2, ENDED = 4, ENDED_NESTED = 8 };
struct statement_event {
  int step, error;
  unsigned long id;
  unsigned command;  /* its numbers differ between releases; `command_name` does not */
  struct text query; /* mysqld has removed the passwords of statements about accounts */
};

enum { READS = 1, INSERTS = 2, UPDATES = 4, DELETES = 8 };
struct table_event { /* a statement has opened a permanent table */
  int step;
  unsigned long id;
  unsigned command;
  struct text query;
  const void *charset;
  struct text database, table;
};

enum { LOGIN_ACCEPTED = -1, LOGIN_REFUSED = 1, LOGIN_BROKEN = 2 };
struct client {
  int (*read)(struct client *, unsigned char **packet); /* the size, or -1 */
};
struct login {
  const char *user;
  unsigned user_size;
  const char *stored;
  unsigned long stored_size;
  char account[97], external_user[512];
  int password_used;
};
struct authentication_hooks {
  int interface;
  const char *client_plugin;
  int (*authenticate)(struct client *, struct login *);
  int (*hash_password)(char *hash, unsigned *hash_size, const char *password, unsigned password_size);
  int (*validate_hash)(char *hash, unsigned size);
  int (*derive_salt)(const char *hash, unsigned hash_size, unsigned char *salt, unsigned char *salt_size);
  unsigned long flags;
  void *compare_password;
};

/* Services, which are found by name. Their functions return 0 for success. */
struct registry {
  int (*acquire)(const char *name, const void **service);
  void *acquire_related;
  int (*release)(const void *service);
};
struct attribute_service {
  int (*get)(struct thread *, const char *name, void *value);
};
struct string_factory {
  int (*create)(void **string);
  void (*destroy)(void *string);
};
struct string_converter {
  void *from_buffer;
  int (*to_buffer)(void *string, char *buffer, unsigned long long size, const char *charset);
};

/* Functions of mysqld, by their names in C++ */
#pragma GCC visibility push(default)
const struct registry *mysqld_registry(void) __asm__("_Z29mysql_plugin_registry_acquirev");
int mysqld_release_registry(const struct registry *) __asm__("_Z29mysql_plugin_registry_releasePK16s_mysql_registry");
void mysqld_raise(unsigned error, const char *message, int flags) __asm__("_Z10my_messagejPKci");
char *mysqld_copy(unsigned account, const char *text, int flags) __asm__("_Z9my_strdupjPKci"); /* NULL: no memory */
struct thread *mysqld_thread(void) __asm__("_Z19thd_get_current_thdv");
struct text mysqld_query(struct thread *) __asm__("_Z16thd_query_unsafeP3THD");
int mysqld_transport(const struct thread *) __asm__("_ZNK3THD12get_vio_typeEv");
int mysqld_is_applier(const struct thread *) __asm__("_Z16thd_slave_threadPK3THD");
bool mysqld_is_starting(struct thread *) __asm__("_Z23thd_is_bootstrap_threadP3THD");
char mysqld_rights(struct thread *, void **rights) __asm__("_Z24thd_get_security_contextP3THDPP16Security_context");
char mysqld_right(void *rights, const char *name, void *value)
    __asm__("_Z27security_context_get_optionP16Security_contextPKcPv");
struct variable *mysqld_variable(const char *name, size_t size) __asm__("_Z19intern_find_sys_varPKcm");
void *mysqld_session_value(struct variable *, struct thread *) __asm__("_ZN7sys_var15session_var_ptrEP3THD");
const void *mysqld_show_value(struct variable *, struct thread *, int scope, size_t cache_size, const char *cache)
    __asm__("_ZN7sys_var9value_ptrEP3THD13enum_var_typeSt17basic_string_viewIcSt11char_traitsIcEE");
int mysqld_check_boolean(struct thread *, struct plugin_variable *, void *checked, void *value)
    __asm__("_Z15check_func_boolP3THDP7SYS_VARPvP14st_mysql_value");
bool mysqld_has_logged(const struct thread *) __asm__("_Z29trans_has_updated_trans_tablePK3THD");
void mysqld_visit_threads(void (*visit)(struct thread *, unsigned long), unsigned long argument)
    __asm__("_Z14do_for_all_thdPFvP3THDmEm");
void mysqld_show_command(struct thread *, int command) __asm__("_ZN3THD11set_commandE19enum_server_command");
typedef void error_handler(unsigned error, const char *message, int flags);
extern error_handler *_Atomic mysqld_error_handler __asm__("error_handler_hook");
extern struct plugin mysqld_innodb __asm__("builtin_innobase_plugin");
void *mysqld_temporary_table(struct thread *, const char *database, const char *name)
    __asm__("_Z20find_temporary_tableP3THDPKcS2_"); /* NULL: the session has none of this name */

/* These are NULL if mysqld names them differently. The plugin still loads, and mysqld's own restrictions apply. */
#define OPTIONAL __attribute__((weak))
OPTIONAL void mysqld_create_restrictions(struct restrictions *) __asm__("_ZN12RestrictionsC1Ev");
OPTIONAL void mysqld_destroy_restrictions(struct restrictions *) __asm__("_ZN12RestrictionsD1Ev");
OPTIONAL void mysqld_get_restrictions(void *rights, const char *database, unsigned *privileges, struct restrictions *)
    __asm__("_ZN31Restrictions_aggregator_factory20fetch_grantor_accessEPK16Security_contextPKcRjR12Restrictions");
OPTIONAL void mysqld_set_restrictions(void *rights, const struct restrictions *)
    __asm__("_ZN16Security_context17init_restrictionsERK12Restrictions");
OPTIONAL bool mysqld_lacks_access(struct thread *, unsigned privileges, const char *database, unsigned *granted, void *cache,
                                  bool ignores_tables, bool is_quiet)
    __asm__("_Z12check_accessP3THDjPKcPjP19GRANT_INTERNAL_INFObb");
OPTIONAL int mysqld_socket(struct thread *) __asm__("_Z10thd_get_fdP3THD");
OPTIONAL bool mysqld_in_transaction(const struct thread *) __asm__("_Z36thd_in_active_multi_stmt_transactionPK3THD");
OPTIONAL extern char mysqld_globals[] __asm__("global_system_variables");
OPTIONAL extern _Atomic bool mysqld_read_only __asm__("read_only");
OPTIONAL extern _Atomic bool mysqld_refuses_writes __asm__("opt_readonly");
OPTIONAL extern unsigned mysqld_connections __asm__("_ZN26Connection_handler_manager16connection_countE");
OPTIONAL extern bool mysqld_is_replica __asm__("opt_super_readonly");
OPTIONAL extern unsigned long mysqld_max_connections __asm__("max_connections");
#pragma GCC visibility pop
#endif
