/* PostgreSQL's functions behind `ereport` (utils/elog.h). */
#ifndef BOREALIS_ERRORS_H
#define BOREALIS_ERRORS_H
#include "preload.h"

#define ERROR 21
#define FATAL 22

bool errstart(int level, const char *domain) __attribute__((weak));
int errcode(int code) __attribute__((weak));
int errmsg(const char *format, ...) __attribute__((weak));
int errdetail(const char *format, ...) __attribute__((weak));
int errhint(const char *format, ...) __attribute__((weak));
void errfinish(const char *file, int line, const char *function) __attribute__((weak));
#endif
