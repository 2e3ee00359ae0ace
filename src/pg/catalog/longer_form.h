/*
 * longer_form.h
 *		Declarations that add arguments to a released routine, and share its C function.
 */
#ifndef QLOG_CATALOG_LONGER_FORM_H
#define QLOG_CATALOG_LONGER_FORM_H

#include "postgres.h"

#include "fmgr.h"

/*
 * Raise 42501 unless the current role may execute the released routine `name`, which takes one queue
 * or `several`. A REVOKE in an older dump or migration names only that one.
 */
extern void qlog_longer_form_check(FunctionCallInfo fcinfo, const char *name, bool several);

/* The same for the one released form that takes `nargs` texts, where other forms of that name may be closed to the role. */
extern void qlog_longer_form_check_texts(FunctionCallInfo fcinfo, const char *name, int nargs);

/* The same for the form of queue_seek without force. */
extern void qlog_longer_form_check_seek(FunctionCallInfo fcinfo);

/* The same for a released function that answers a lease. */
extern void qlog_longer_form_check_answer(FunctionCallInfo fcinfo, const char *name);

/*
 * The same for a push that takes on_duplicate. Only the short form for its type of payload counts.
 * That has key_type, which is text or text[], for the partitions and dedup ids.
 */
extern void qlog_longer_form_check_push(FunctionCallInfo fcinfo, const char *name, Oid key_type);

/* The same for the function of a released view, in a function of the same schema that shows what this view does. */
extern void qlog_longer_form_check_source(FunctionCallInfo fcinfo, const char *name);

/* May the current role execute queue_create? A function that everybody may call must not be a way around that. */
extern bool qlog_longer_form_may_create_queue(FunctionCallInfo fcinfo);

/*
 * May one of qlog's tables show what the released view `name` shows? `reader` needs SELECT on the view, and
 * `caller` EXECUTE on the function of that name. With `raise`, the answer no is the error 42501.
 */
extern bool qlog_longer_form_opens_view(Oid table, const char *name, Oid reader, Oid caller, bool raise);

/*
 * May the current role read last_error in qlog_messages, where its queue allows that? Whatever else shows the errors of jobs
 * asks this, so that an administrator's REVOKE on that table or on qlog_dead_letters applies there too.
 */
extern bool qlog_longer_form_opens_errors(void);

#endif							/* QLOG_CATALOG_LONGER_FORM_H */
