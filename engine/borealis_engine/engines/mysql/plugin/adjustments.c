#include "adjustments.h"

#include <string.h>

#include "innodb.h"
#include "words.h"

static struct variable *sql_mode, *time_zone, *locale, *generates_key, *quotes_names, *old_alter_table;
/* The values before the outermost statement: CREATE TABLE ... SELECT may call a function that creates a temporary table. */
static thread_local struct {
  bool is_filled, generates_key, quotes_names;
  unsigned long long sql_mode;
} saved;
static thread_local bool owes_options;

static struct variable *find(const char *name) { return mysqld_variable(name, strlen(name)); }

bool find_variables(void) {
  sql_mode = find("sql_mode");
  time_zone = find("time_zone");
  locale = find("lc_time_names");
  generates_key = find("sql_generate_invisible_primary_key");
  quotes_names = find("sql_quote_show_create");
  old_alter_table = find("old_alter_table");
  return sql_mode && time_zone && locale && generates_key && quotes_names && old_alter_table;
}

unsigned long long read_sql_mode(struct thread *thread) {
  return *(unsigned long long *)mysqld_session_value(sql_mode, thread);
}

const void *read_locale(struct thread *thread) { return *(const void **)mysqld_session_value(locale, thread); }

bool alters_by_copy(struct thread *thread) { return *(bool *)mysqld_session_value(old_alter_table, thread); }

const void *log_time_zone(struct thread *thread) { return mysqld_show_value(time_zone, thread, SESSION_VALUE, 0, nullptr); }

/* Other engines are still refused: InnoDB is no substitute for BLACKHOLE, FEDERATED or MERGE. */
static bool names_replaceable_engine(struct text query) {
  while (skip_to_word(&query, "engine")) {
    take_word(&query, "=");
    if (!take_word(&query, "'") && !take_word(&query, "`")) take_word(&query, "\"");
    if (take_word(&query, "myisam") || take_word(&query, "memory") || take_word(&query, "heap")) return true;
  }
  return false;
}

static bool may_number_rows(struct text query) { return mentions(query, "\nauto_increment\nserial\n"); }

void quote_names(struct thread *thread) {
  unsigned long long *options = mysqld_session_value(quotes_names, thread);
  if (!saved.is_filled) {
    saved.is_filled = true;
    saved.sql_mode = read_sql_mode(thread);
    saved.quotes_names = *options & QUOTE_SHOW_CREATE;
    saved.generates_key = *(bool *)mysqld_session_value(generates_key, thread);
  }
  *options |= QUOTE_SHOW_CREATE;
}

void adjust_session(struct thread *thread, struct text query, bool keyless) {
  quote_names(thread);
  unsigned long long *mode = mysqld_session_value(sql_mode, thread);
  if (names_replaceable_engine(query)) *mode &= ~(unsigned long long)NO_ENGINE_SUBSTITUTION;
  *mode &= ~(unsigned long long)ANSI; /* the modes that it stands for have their own bits */
  if (keyless) *(bool *)mysqld_session_value(generates_key, thread) = false;
  if (may_number_rows(query)) pin_numbering(thread);
}

void restore_session(struct thread *thread, bool was_adjusted) {
  unpin_numbering(thread);
  if (!saved.is_filled) return;
  saved.is_filled = false;
  /* Otherwise the saved mode was that of a stored program, and mysqld has restored the caller's. */
  if (was_adjusted) *(unsigned long long *)mysqld_session_value(sql_mode, thread) = saved.sql_mode;
  owes_options = !saved.quotes_names;
  *(bool *)mysqld_session_value(generates_key, thread) = saved.generates_key;
}

void restore_options(struct thread *thread) {
  if (!owes_options) return;
  owes_options = false;
  *(unsigned long long *)mysqld_session_value(quotes_names, thread) &= ~(unsigned long long)QUOTE_SHOW_CREATE;
}

void adjust_applier(struct thread *thread, struct text query) {
  *innodb_strict_mode(thread) = false;
  if (may_number_rows(query)) pin_numbering(thread);
}
