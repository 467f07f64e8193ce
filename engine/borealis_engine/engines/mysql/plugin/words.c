#include "words.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

bool mentions(struct text query, const char *lines) {
  for (const char *end, *word = lines + 1; (end = strchr(word, '\n')); word = end + 1)
    for (size_t size = end - word, at = 0; at + size <= query.size; at++)
      if ((query.bytes[at] | 0x20) == *word && !strncasecmp(query.bytes + at, word, size)) return true;
  return false;
}

static bool begins_with(struct text text, const char *word) {
  return text.size >= strlen(word) && !strncasecmp(text.bytes, word, strlen(word));
}

static struct text drop(struct text text, size_t size) { return (struct text){text.bytes + size, text.size - size}; }

static struct text drop_through(struct text text, const char *end) {
  const char *found = memmem(text.bytes, text.size, end, strlen(end));
  return drop(text, found ? found - text.bytes + strlen(end) : text.size);
}

/* The content of a versioned comment counts as code. */
static struct text drop_blanks(struct text text) {
  while (text.size) {
    if (isspace((unsigned char)*text.bytes)) text = drop(text, 1);
    else if (!memchr("/*#-", *text.bytes, 4)) break;
    else if (begins_with(text, "/*!"))
      for (text = drop(text, 3); text.size && isdigit((unsigned char)*text.bytes);) text = drop(text, 1);
    else if (begins_with(text, "*/")) text = drop(text, 2);
    else if (begins_with(text, "/*")) text = drop_through(drop(text, 2), "*/");
    else if (begins_with(text, "#") || begins_with(text, "--")) text = drop_through(text, "\n");
    else break;
  }
  return text;
}

static bool is_of_name(unsigned char byte) { return isalnum(byte) || byte == '_' || byte == '$' || byte > 127; }

bool has_word(struct text query, const char *word) { return skip_to_word(&query, word); }

bool skip_to_word(struct text *text, const char *word) {
  const struct text query = *text;
  const size_t size = strlen(word);
  for (size_t at = 0; at + size <= query.size; at++) {
    if ((query.bytes[at] | 0x20) != *word || !begins_with(drop(query, at), word)) continue;
    const bool is_continued = at + size < query.size && is_of_name(query.bytes[at + size]);
    if (is_continued || (at && is_of_name(query.bytes[at - 1]))) continue;
    *text = drop(query, at + size);
    return true;
  }
  return false;
}

bool take_word(struct text *text, const char *word) {
  const struct text code = drop_blanks(*text);
  const size_t size = strlen(word);
  if (!begins_with(code, word)) return false;
  if (code.size > size && is_of_name(word[size - 1]) && is_of_name(code.bytes[size])) return false;
  *text = drop(code, size);
  return true;
}

bool is_blank(struct text text) { return !drop_blanks(text).size; }

bool creates_temporary_table(struct text query) { return take_word(&query, "create") && take_word(&query, "temporary"); }
