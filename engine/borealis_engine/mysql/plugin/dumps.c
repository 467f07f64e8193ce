#include "dumps.h"

#include <ctype.h>
#include <string.h>

#include "session.h"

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
static bool is_for_administrators(struct text query) {
  if (!take(&query, "SET @@")) return false;
  if (take(&query, "GLOBAL.GTID_PURGED=")) {
    take(&query, "/*!80000 '+'*/ "); /* the dumps of 5.7 lack it */
    return take_gtids(&query) && !query.size;
  }
  return take(&query, "SESSION.SQL_LOG_BIN") && (take(&query, "= 0") || take(&query, " = @MYSQLDUMP_TEMP_LOG_BIN")) &&
         !query.size;
}

int on_text(const struct text_event *event) {
  if (!is_for_administrators(event->query) || !session.logged_in || session.of_agent) return 0;
  const char *nothing = mysqld_copy(0, "DO 0", 0);
  if (!nothing) return 0;
  *event->replacement = (struct text){nothing, strlen(nothing)};
  *event->outcome |= REPLACED;
  return 0;
}
