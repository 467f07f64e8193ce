#include "statements.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "adjustments.h"
#include "commits.h"
#include "histograms.h"
#include "privileges.h"
#include "questions.h"
#include "rewrites.h"
#include "session.h"
#include "words.h"
#include "writes.h"

/* The flags of `Duty` in commands.py. KNOWN marks the filled entries of the cache below. */
enum { VETTED = 1, VETTED_IF_PERMANENT = 2, VETTED_IF_SETTING = 4 };
enum { RECORDED = 8, RECORDED_FOR_ROLES = 16, RECORDED_IF_READING = 32 };
enum { UNRESTRICTED = 64, ADJUSTED = 128, UNLOGGED_ON_READER = 256 };
enum { DEFINES = 512, LOGS_SETTINGS = 1024, WRITES_JOINED = 2048, LISTS_THREADS = 4096, QUOTED = 8192, RENDERED = 16384 };
enum { STORES_HISTOGRAMS = 32768, KNOWN = 1 << 30 };
enum { LONGEST_RECORDED = 256 << 10 };

static const char *duty_list;            /* a line "name=duties" for each command, and "*" for all others */
static const char *audited_roles;        /* lines, as `is_listed` takes them; empty: all */
static const char *fixed_variables;      /* lines too, in lower case */
static _Atomic unsigned known[512];      /* the duties by the number of the command, from its first use on */

void configure_statements(void) {
  duty_list = setting("BOREALIS_PLUGIN_DUTIES");
  audited_roles = setting("BOREALIS_PLUGIN_ROLES");
  fixed_variables = setting("BOREALIS_PLUGIN_VARIABLES");
}

static unsigned find_duties(struct thread *thread, unsigned command) {
  unsigned duties = command < COUNT(known) ? atomic_load_explicit(&known[command], memory_order_relaxed) : 0;
  if (duties) return duties & ~KNOWN;
  char key[NAME_SIZE];
  const struct text name = command_name(thread);
  snprintf(key, sizeof key, "\n%.*s=", (int)name.size, name.bytes);
  const char *line = strstr(duty_list, key) ?: strstr(duty_list, "\n*=");
  duties = line ? strtoul(strchr(line, '=') + 1, nullptr, 10) : 0;
  if (command < COUNT(known)) atomic_store_explicit(&known[command], duties | KNOWN, memory_order_relaxed);
  return duties;
}

/* For CREATE TABLE. One that is too long to check runs without a generated key, unless it has STORED or CHECK. */
static bool needs_vetting(struct text query) {
  if (creates_temporary_table(query)) return false;
  return query.size <= LONGEST_VETTED || mentions(query, "\nstored\ncheck\n");
}

/* Return whether the agent must check a statement. A SET_VAR hint can set a variable in any type of statement. */
static bool is_vetted(unsigned duties, struct text query) {
  if (duties & VETTED || (duties & VETTED_IF_PERMANENT && needs_vetting(query))) return true;
  const bool sets = duties & VETTED_IF_SETTING || (query.size && memmem(query.bytes, query.size, "/*+", 3));
  return sets && mentions(query, fixed_variables);
}

static bool may_read(struct text query) { return mentions(query, "\nselect\ntable\n"); }

static struct text describe_cut(unsigned duties, struct text query) {
  if (query.size <= LONGEST_RECORDED) return TEXT("");
  const size_t begin = LONGEST_RECORDED - strlen("select"); /* the cut may go through the word */
  const struct text rest = {query.bytes + begin, query.size - begin};
  return duties & RECORDED_IF_READING && may_read(rest) ? TEXT("reads") : TEXT("cut");
}

static bool is_recorded(unsigned duties, struct text role, struct text query) {
  if (duties & RECORDED) return true;
  if (session.of_agent || (*audited_roles && !is_listed(audited_roles, role))) return false;
  return duties & RECORDED_FOR_ROLES || (duties & RECORDED_IF_READING && may_read(query));
}

/* Return false if the statement is audited, and cannot be reported. */
static bool record_statement(struct thread *thread, const struct statement_event *event, unsigned duties, int error) {
  const struct text role = session.logged_in ? text_of(session.role) : definer_name(thread);
  if (!is_recorded(duties, role, event->query)) return true;
  char database[NAME_SIZE];
  const struct text cut = describe_cut(duties, event->query);
  return report_record(&(struct record){
      .kind = session.of_agent ? "agent" : "statement", .id = event->id, .error = error, .cut = cut,
      .role = role, .database = database_name(thread, database), .name = command_name(thread),
      .charset = query_charset(thread), .text = {event->query.bytes, cut.size ? LONGEST_RECORDED : event->query.size},
  });
}

/* Return whether the session has the temporary table that an answer names. */
static bool has_temporary_table(struct thread *thread, char *database) {
  char *name = strchr(database, SEPARATOR);
  if (name) *name++ = 0;
  return name && mysqld_temporary_table(thread, database, name);
}

/* Return why a statement must not run, or an empty string. `answer` then tells whether it runs KEYLESS. */
static const char *vet(struct thread *thread, unsigned long id, char answer[ANSWER_SIZE]) {
  const struct text query = mysqld_query(thread);
  if (query.size > LONGEST_VETTED) return "Borealis checks this kind of statement, up to a length of 1 MiB: split it";
  if (!ask_gatekeeper(thread, TEXT("statement"), id, query, answer)) return UNANSWERED;
  if (*answer == UNLESS_TEMPORARY && has_temporary_table(thread, answer + 1))
    return "Borealis refuses this, because replicas would not get the character set of the temporary table. Instead, "
           "write the definition into the statement: SHOW CREATE TABLE prints it";
  return *answer == KEYLESS || *answer == UNLESS_TEMPORARY ? "" : answer;
}

/* mysqld shows an idle applier as a query that runs since its last transaction, at which mydumper gives up. */
static void relabel_applier(struct thread *thread, unsigned long) {
  if (mysqld_is_applier(thread)) mysqld_show_command(thread, CONNECT_COMMAND);
}

static void prepare_session(struct thread *thread, struct text query, unsigned duties, bool keyless) {
  if (duties & QUOTED) quote_names(thread);
  if (duties & ADJUSTED) adjust_session(thread, query, keyless);
  if (duties & ADJUSTED && session.logged_in) remember_definition(query);
  if (duties & UNRESTRICTED) lift_restrictions(thread);
  if (duties & LOGS_SETTINGS) note_logged_settings(thread);
  if (duties & VETTED_IF_SETTING && has_word(query, "insert_id")) session.has_set_insert_id = true;
  if (duties & LISTS_THREADS) {
    mysqld_visit_threads(relabel_applier, 0);
    mysqld_show_command(thread, QUERY_COMMAND); /* the performance schema applies each call to the calling thread */
  }
}

/* The statement still has its metadata locks, so the agent's proof precedes all later rows of its tables in the log. */
static void report_definition(struct thread *thread, const struct statement_event *event) {
  if (creates_temporary_table(event->query)) return;
  note_definition();
  if (event->error || session.of_agent) return;
  char answer[ANSWER_SIZE];
  ask_gatekeeper(thread, TEXT("definition"), event->id, TEXT(""), answer); /* it has committed, with or without a proof */
  hang_up();
}

static bool is_misread_when_rendered(struct thread *thread, struct text query) {
  if (mentions(query_charset(thread), "\nutf8\nbinary\n")) return false;
  for (size_t at = 0; at < query.size; at++)
    if (query.bytes[at] & 0x80) return true;
  return false;
}

static int begin(struct thread *thread, const struct statement_event *event, unsigned duties, bool vetted) {
  char answer[ANSWER_SIZE];
  *answer = KEYLESS; /* only the agent can tell that a generated key is safe */
  const char *refusal = "Borealis cannot record this statement in the audit log: the agent has ended";
  if (record_statement(thread, event, duties, 0)) refusal = vetted ? vet(thread, event->id, answer) : "";
  if (!*refusal && duties & UNLOGGED_ON_READER && !session.of_agent && logs_on_reader(event->query))
    refusal = "Borealis refuses this on a reader, whose binlog must have only the writer's transactions. Add LOCAL "
              "after its first word, as in FLUSH LOCAL";
  if (!*refusal && duties & RENDERED && is_misread_when_rendered(thread, event->query))
    refusal = "Borealis refuses this, because replicas would misread a name that is not ASCII. First run SET NAMES utf8mb4";
  if (!*refusal) {
    prepare_session(thread, event->query, duties, *answer == KEYLESS);
    return 0;
  }
  hang_up();
  record_statement(thread, event, duties, NOT_SUPPORTED); /* mysqld sends no end event for a refused statement */
  mysqld_raise(NOT_SUPPORTED, refusal, 0);
  return 1;
}

_Atomic unsigned long long successes, timeouts;

/* Drivers implement their timeouts by KILL QUERY. Applications wait in GET_LOCK on purpose. */
static void count_outcome(struct thread *thread, const struct statement_event *event) {
  const bool is_late = event->error == LOCK_TIMEOUT || event->error == QUERY_TIMEOUT || event->error == INTERRUPTED;
  if (is_late && !mentions(event->query, "\nget_lock\n")) timeouts++;
  else if (!mysqld_in_transaction || !mysqld_in_transaction(thread)) successes++;
}

int on_statement(struct thread *thread, const struct statement_event *event) {
  guard_statement(thread, event, find_duties(thread, event->command));
  const unsigned duties = find_duties(thread, event->command) & ~COMMIT_DUTIES;
  const bool begins = event->step & (BEGINS | BEGINS_NESTED), vetted = begins && is_vetted(duties, event->query);
  if (event->step != BEGINS_NESTED) note_statement_boundary();
  if (!begins) {
    hang_up();
    forbid_histograms();
    restore_session(thread, duties & ADJUSTED);
  }
  if (begins && !session.logged_in && mysqld_is_applier(thread)) {
    adjust_applier(thread, event->query);
    if (duties & STORES_HISTOGRAMS) allow_histograms();
  }
  if (event->step == ENDED && session.logged_in && !session.of_agent) count_outcome(thread, event);
  if (!(duties || vetted) || (!session.logged_in && is_servers_own(thread))) return 0;
  if (begins) return begin(thread, event, duties, vetted && !session.of_agent);
  if (duties & DEFINES) report_definition(thread, event);
  if (event->error) record_statement(thread, event, duties, event->error);
  return 0;
}

int on_table(struct thread *thread, const struct table_event *event) {
  if (event->step == READS && !(find_duties(thread, event->command) & WRITES_JOINED)) return 0;
  if (session.of_agent || (!session.logged_in && is_servers_own(thread))) return 0;
  return on_write(thread, event);
}
