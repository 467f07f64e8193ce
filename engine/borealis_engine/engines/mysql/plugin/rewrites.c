#include "rewrites.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "questions.h"
#include "session.h"
#include "words.h"

enum { MOST_SPELLINGS = 5, LONGEST_SELECT = 4096 };
static const struct {
  const char *name, *spellings[MOST_SPELLINGS]; /* of its value, which no user and no parameter changes */
} IN_FORCE[] = {
    {"binlog_format", {"row", "'row'", "\"row\"", "default"}},
    {"binlog_row_image", {"full", "'full'", "\"full\"", "default"}},
    {"sql_log_bin", {"on", "'on'", "1", "true"}},
};

/* Remove `word` from the beginning of a text. Return whether it was there. */
static bool take(struct text *text, const char *word) {
  const size_t size = strlen(word);
  if (text->size < size || memcmp(text->bytes, word, size)) return false;
  *text = (struct text){text->bytes + size, text->size - size};
  return true;
}

static bool take_gtids(struct text *text) {
  if (!take(text, "'")) return false;
  while (text->size && (isalnum((unsigned char)*text->bytes) || memchr("-_:,\r\n", *text->bytes, 6)))
    *text = (struct text){text->bytes + 1, text->size - 1};
  return take(text, "'");
}

/* Nothing may follow, because the replacement would take its place too. mysqld has removed a last semicolon. */
static bool is_of_dump(struct text query) {
  if (!take(&query, "SET @@")) return false;
  if (take(&query, "GLOBAL.GTID_PURGED=")) {
    take(&query, "/*!80000 '+'*/ "); /* the dumps of 5.7 lack it */
    return take_gtids(&query) && !query.size;
  }
  return take(&query, "SESSION.SQL_LOG_BIN") && (take(&query, "= 0") || take(&query, " = @MYSQLDUMP_TEMP_LOG_BIN")) &&
         !query.size;
}

static bool keeps_value(struct text query) {
  if (!take_word(&query, "set")) return false;
  take_word(&query, "@@");
  if (take_word(&query, "session") || take_word(&query, "local")) take_word(&query, ".");
  for (size_t i = 0; i < COUNT(IN_FORCE); i++) {
    if (!take_word(&query, IN_FORCE[i].name)) continue;
    if (!take_word(&query, "=") && !take_word(&query, ":=")) return false;
    for (size_t k = 0; k < MOST_SPELLINGS && IN_FORCE[i].spellings[k]; k++)
      if (take_word(&query, IN_FORCE[i].spellings[k])) return is_blank(query);
    return false;
  }
  return false;
}

static bool is_single(struct text query) {
  return !memchr(query.bytes, ';', query.size) && !memchr(query.bytes, 0, query.size);
}

static bool may_need_edits(struct text query) {
  if (take_word(&query, "select")) return query.size <= LONGEST_SELECT && has_word(query, "replica_host_status");
  if (query.size > LONGEST_VETTED) return false;
  if (take_word(&query, "grant") || take_word(&query, "revoke")) return memchr(query.bytes, '\\', query.size);
  const bool alters = take_word(&query, "alter");
  if (!alters && !take_word(&query, "create")) return false;
  if (alters && is_single(query) && mentions(query, "\nkey\nauto_increment\nserial\n")) return take_word(&query, "table");
  return mentions(query, "\nrow_format\nkey_block_size\n") && mentions(query, "\nmyisam\nmemory\nheap\n");
}

/* Write the query with the agent's edits to `edited`, and return its size. frames.py describes the answer. */
static size_t apply_edits(struct text query, char *answer, char *edited) {
  char *end = edited;
  size_t copied = 0;
  while (isdigit((unsigned char)*answer)) {
    const size_t from = strtoul(answer, &answer, 10), to = strtoul(answer, &answer, 10);
    char *next = strchr(answer, SEPARATOR);
    if (!next || *answer++ != ' ' || from < copied || to < from || to > query.size) return 0;
    end = mempcpy(end, query.bytes + copied, from - copied);
    end = mempcpy(end, answer, next - answer);
    copied = to;
    answer = next + 1;
  }
  end = mempcpy(end, query.bytes + copied, query.size - copied);
  *end = 0;
  return end - edited;
}

static bool take_maintenance(struct text *query) {
  return take_word(query, "flush") || take_word(query, "analyze") || take_word(query, "optimize") ||
         take_word(query, "repair");
}

bool logs_on_reader(struct text query) {
  if (!&mysqld_is_replica || !mysqld_is_replica || !take_maintenance(&query)) return false;
  return !take_word(&query, "local") && !take_word(&query, "no_write_to_binlog");
}

/* Return such a statement with LOCAL, which the caller frees; NULL without memory. */
static char *make_local(struct text query) {
  struct text rest = query;
  char *whole;
  take_maintenance(&rest);
  const int before = query.size - rest.size, after = rest.size;
  return asprintf(&whole, "%.*s LOCAL %.*s", before, query.bytes, after, rest.bytes) < 0 ? nullptr : whole;
}

static void replace(const struct text_event *event, const char *text) {
  const char *copy = text ? mysqld_copy(0, text, 0) : nullptr;
  if (!copy) return;
  *event->replacement = text_of(copy);
  *event->outcome |= REPLACED;
}

/* Without an answer the query stays as it is, and mysqld or the regular check refuses it. */
static void edit_query(struct thread *thread, const struct text_event *event) {
  const struct text query = event->query;
  char answer[ANSWER_SIZE];
  const bool answered = ask_gatekeeper(thread, TEXT("text"), 0, query, answer);
  hang_up();
  char *edited = answered && *answer ? malloc(query.size + ANSWER_SIZE) : nullptr;
  if (!edited) return;
  const size_t size = apply_edits(query, answer, edited);
  if (size == query.size) memcpy((char *)query.bytes, edited, size); /* the session's own copy, which its lexer edits too */
  else if (size && is_single(query)) replace(event, edited);
  free(edited);
}

int on_text(struct thread *thread, const struct text_event *event) {
  if (!session.logged_in || session.of_agent) return 0;
  if (is_of_dump(event->query) || keeps_value(event->query)) replace(event, "DO 0");
  else if (may_need_edits(event->query)) edit_query(thread, event);
  else if (logs_on_reader(event->query) && is_single(event->query)) {
    char *whole = make_local(event->query);
    replace(event, whole);
    free(whole);
  }
  return 0;
}
