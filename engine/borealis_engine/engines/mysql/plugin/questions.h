/* Asks the agent's gatekeeper about a query. questions.py parses the request, and frames.py defines the replies. */
#ifndef BOREALIS_QUESTIONS_H
#define BOREALIS_QUESTIONS_H
#include "channel.h"

enum { LONGEST_VETTED = 1 << 20 };
enum { KEYLESS = 1, UNLESS_TEMPORARY = 2, SEPARATOR = 0x1f }; /* bytes of an answer */
#define UNANSWERED "Borealis could not check whether this statement keeps all copies equal: the agent has not answered. Try again"

/* `topic` is a value of `Topic` in questions.py, and `id` is the session's. */
bool ask_gatekeeper(struct thread *, struct text topic, unsigned long id, struct text query, char answer[ANSWER_SIZE]);
void hang_up(void); /* the agent may hold a lock for the statement until then */

/* The agent cannot see the session's temporary tables, so each question carries the latest statements that defined them. */
void remember_definition(struct text query);
void forget_definitions(void);
#endif
