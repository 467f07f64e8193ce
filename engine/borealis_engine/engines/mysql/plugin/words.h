/* Fast, approximate scans of a query's text. They only select what to send to the agent, whose lexer is exact. */
#ifndef BOREALIS_WORDS_H
#define BOREALIS_WORDS_H
#include "mysqld.h"

/* Return whether a query has one of the words, in any case and at any place. `lines` is as `is_listed` takes it. */
bool mentions(struct text query, const char *lines);

bool has_word(struct text query, const char *word); /* in any case, and not as a part of a longer name */
bool skip_to_word(struct text *text, const char *word); /* the same, and removes all up to the end of the word */

/* Remove spaces, comments and then `word` from the beginning of a text, in any case. Return whether it was there. */
bool take_word(struct text *text, const char *word);

bool is_blank(struct text text); /* it has only spaces and comments */
bool creates_temporary_table(struct text query);
#endif
