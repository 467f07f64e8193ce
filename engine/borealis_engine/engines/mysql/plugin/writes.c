#include "writes.h"

#include <stdatomic.h>
#include <stdio.h>

#include "adjustments.h"
#include "questions.h"
#include "server.h"

#define OTHER_ZONE (1ULL << 63) /* beside the bits of sql_mode, as in transactions.py */
#define OTHER_LOCALE (1ULL << 62)
enum { PLACE_SIZE = 2 * NAME_SIZE };

/* The settings that a replica may have for the transaction. There are several, because a statement may change no row. */
static thread_local struct {
  bool is_in_statement; /* that has set these fields */
  unsigned long long sql_mode, uncertain;
  const void *zone, *locale;
  char first_table[PLACE_SIZE]; /* its BEFORE trigger may write the first row */
} logged;
static _Atomic unsigned long long definitions;
static _Atomic unsigned long long allowed[4096]; /* hashes of the questions that needed no refusal */

void note_statement_boundary(void) { logged.is_in_statement = false; }

static unsigned long long find_differences(struct thread *thread) {
  const unsigned long long zone = log_time_zone(thread) == logged.zone ? 0 : OTHER_ZONE;
  const unsigned long long locale = read_locale(thread) == logged.locale ? 0 : OTHER_LOCALE;
  return logged.uncertain | (read_sql_mode(thread) ^ logged.sql_mode) | zone | locale;
}

/* Return false, and do nothing, if the transaction has logged something or the statement is about to. */
static bool begin_logging(struct thread *thread) {
  if (logged.is_in_statement || mysqld_has_logged(thread)) return false;
  logged.is_in_statement = true;
  logged.sql_mode = read_sql_mode(thread);
  logged.zone = log_time_zone(thread);
  logged.locale = read_locale(thread);
  logged.uncertain = 0;
  *logged.first_table = 0;
  return true;
}

void note_logged_settings(struct thread *thread) {
  if (!begin_logging(thread)) logged.uncertain = find_differences(thread);
}

void note_definition(void) { definitions++; }

static void name_table(const struct table_event *event, char place[PLACE_SIZE]) {
  snprintf(place, PLACE_SIZE, "%.*s%c%.*s", (int)event->database.size, event->database.bytes, SEPARATOR,
           (int)event->table.size, event->table.bytes);
}

static unsigned long long hash_question(const char *question) { /* FNV-1a */
  unsigned long long hash = 0xcbf29ce484222325 ^ definitions << 8;
  for (; *question; question++) hash = (hash ^ (unsigned char)*question) * 0x100000001b3;
  return hash;
}

/* Return whether an error was raised. The statement has the table's metadata lock, so the definition cannot change. */
static bool refuse_write(struct thread *thread, unsigned long id, const char *place, unsigned long long differences) {
  char question[PLACE_SIZE + NUMBER_SIZE], answer[ANSWER_SIZE];
  snprintf(question, sizeof question, "%llu%c%s", differences, SEPARATOR, place);
  const unsigned long long hash = hash_question(question);
  _Atomic unsigned long long *slot = &allowed[(hash ^ hash >> 32) % COUNT(allowed)];
  if (*slot == hash) return false;
  const char *refusal = ask_gatekeeper(thread, TEXT("write"), id, text_of(question), answer) ? answer : UNANSWERED;
  hang_up();
  if (*refusal) mysqld_raise(NOT_SUPPORTED, refusal, 0);
  else *slot = hash;
  return *refusal;
}

int on_write(struct thread *thread, const struct table_event *event) {
  if (begin_logging(thread)) {
    name_table(event, logged.first_table);
    return 0;
  }
  const unsigned long long differences = find_differences(thread);
  if (!differences) return 0;
  if (!mysqld_has_logged(thread)) {
    logged.uncertain = differences;
    if (*logged.first_table && refuse_write(thread, event->id, logged.first_table, differences)) return 1;
  }
  char place[PLACE_SIZE];
  name_table(event, place);
  return refuse_write(thread, event->id, place, differences);
}
