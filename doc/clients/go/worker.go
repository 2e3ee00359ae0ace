// A complete qlog worker on database/sql and lib/pq. Replace queues and handle. See doc/howto/other-clients.md.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"os/signal"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lib/pq"
)

var queues = pq.StringArray{"urgent", "payments"}

// SQLSTATEs and their classes.
var (
	notItsFault    = []string{"QL001", "40001", "40P01"} // a lost lease, or a conflict between transactions
	aborted        = []string{"25P02"}
	notInSavepoint = []string{"25001"}
	tooManyWaiters = []string{"53400"}
	permanent      = []string{"22", "42", "54"} // a bad argument, a missing queue or privilege, a fixed limit
)

// A queue without a retry_delay gets 1, 2, 4 seconds and so on.
const nack = `SELECT qlog.queue_nack($1, $2, reason => $3, retry_after => (
	SELECT least(interval '1 s' * 2 ^ least($4::int - 1, 20), coalesce(options->>'retry_delay_max', '1 h')::interval)
	FROM qlog.qlog_queues WHERE queue = $5 AND options->'retry_delay' IS NULL))`

type message struct {
	lease   int64
	id      string
	payload []byte
	queue   string
	attempt int
}

// handle does the work for one message. It commits together with the ack, so it must not end tx, or leave goroutines running.
func handle(tx *sql.Tx, m message) error {
	_, err := tx.Exec("INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, $1)", string(m.payload))
	return err
}

// A worker handles one message at a time.
type worker struct {
	db          *sql.DB
	batch       int
	schema      string
	noSavepoint bool // the handler needs what a savepoint forbids, such as pg_export_snapshot()
}

// qualify puts the extension's schema in the place of "qlog.".
func (w *worker) qualify(query string) string {
	return strings.ReplaceAll(query, "qlog.", w.schema+".")
}

// run works until ctx ends or an error is permanent. database/sql replaces lost connections.
func (w *worker) run(ctx context.Context) error {
	failures := 0
	for ctx.Err() == nil {
		switch err := w.step(ctx); {
		case err == nil || ctx.Err() != nil:
			failures = 0
		case is(err, permanent):
			return err
		case is(err, tooManyWaiters):
			pause(ctx, time.Second)
		default:
			log.Print("trying again: ", err)
			if failures < 6 {
				failures++
			}
			pause(ctx, time.Duration(50+rand.Intn(50))*time.Millisecond<<failures)
		}
	}
	return nil
}

// step handles one batch, or waits for one. Only the wait is cancelled by ctx, so work that has begun is finished.
func (w *worker) step(ctx context.Context) error {
	if w.schema == "" {
		const find = "SELECT coalesce(min(extnamespace::regnamespace::text), current_schema) FROM pg_extension WHERE extname = 'qlog'"
		if err := w.db.QueryRow(find).Scan(&w.schema); err != nil {
			return err
		}
	}
	batch, seconds, err := w.pop()
	if err != nil {
		return err
	}
	if len(batch) == 0 {
		_, err = w.db.ExecContext(ctx, w.qualify("CALL qlog.queue_wait(queues => $1, wait => $2)"), queues, "2 s")
		return err
	}
	holding, letGo := context.WithCancel(context.Background())
	defer letGo()
	go w.renew(holding, batch[0].lease, seconds)
	for _, m := range batch {
		if ctx.Err() != nil {
			_, err = w.db.Exec(w.qualify("SELECT qlog.queue_release($1)"), m.lease)
			return err
		}
		if failure := w.process(m); failure != nil {
			if err = w.giveBack(m, failure); err != nil {
				return err
			}
		}
	}
	return nil
}

// pop returns a batch and the time of its lease.
func (w *worker) pop() (batch []message, seconds float64, err error) {
	rows, err := w.db.Query(w.qualify(`SELECT lease_id, message_id, payload, queue, attempt, extract(epoch FROM leased_until - clock_timestamp())
		FROM qlog.queue_pop(queues => $1, batch => $2)`), queues, w.batch)
	if err != nil {
		return nil, 0, err
	}
	defer rows.Close()
	for rows.Next() {
		var m message
		if err = rows.Scan(&m.lease, &m.id, &m.payload, &m.queue, &m.attempt, &seconds); err != nil {
			return nil, 0, err
		}
		batch = append(batch, m)
	}
	return batch, seconds, rows.Err()
}

// renew extends a lease whenever a third of its time has passed, until ctx ends or the lease is gone.
func (w *worker) renew(ctx context.Context, lease int64, seconds float64) {
	query := w.qualify("SELECT extract(epoch FROM qlog.queue_renew($1) - clock_timestamp())")
	left := sql.NullFloat64{Float64: seconds, Valid: true}
	for left.Valid && pause(ctx, time.Duration(math.Max(left.Float64/3, 0.05)*float64(time.Second))) {
		if err := w.db.QueryRow(query, lease).Scan(&left); err != nil {
			log.Printf("could not renew lease %d: %v", lease, err)
			left.Float64 = math.Min(left.Float64, 3)
		}
	}
}

// process handles one message in a transaction.
func (w *worker) process(m message) (err error) {
	tx, err := w.db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()

	// A trial ack fails if the message is no longer ours. The real one follows the work.
	// The release of the savepoint undoes a SET TRANSACTION READ ONLY, and fails in any other transaction.
	ack := fmt.Sprintf("SELECT %s.queue_ack(%d, '{%s}', strict => true)", w.schema, m.lease, m.id)
	before, after := "SAVEPOINT trial; "+ack+"; ROLLBACK TO trial", "RELEASE trial; "+ack
	if w.noSavepoint {
		before, after = ack, "SELECT" // The ack comes first then, so that a rollback undoes it.
	}
	if _, err = tx.Exec(before); err != nil {
		return err
	}
	if err = handle(tx, m); err != nil {
		return err
	}
	if _, err = tx.Exec(after); is(err, aborted) {
		return fmt.Errorf("the handler caught an SQL error: %w", err)
	} else if err != nil {
		return err
	}
	return tx.Commit()
}

// giveBack answers a message whose handling has failed.
func (w *worker) giveBack(m message, failure error) (err error) {
	log.Printf("message %s failed: %v", m.id, failure)
	blameless := is(failure, notItsFault)
	if is(failure, notInSavepoint) && !w.noSavepoint {
		w.noSavepoint, blameless = true, true
	}
	if blameless {
		_, err = w.db.Exec(w.qualify("SELECT qlog.queue_release($1, $2)"), m.lease, pq.StringArray{m.id})
		return err
	}
	reason := strings.ToValidUTF8(strings.ReplaceAll(failure.Error(), "\x00", ""), "?")
	_, err = w.db.Exec(w.qualify(nack), m.lease, pq.StringArray{m.id}, reason, m.attempt, m.queue)
	return err
}

func is(err error, states []string) bool {
	var server *pq.Error
	for _, state := range states {
		if errors.As(err, &server) && strings.HasPrefix(string(server.Code), state) {
			return true
		}
	}
	return false
}

// pause returns false if ctx has ended it.
func pause(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	go func() {
		<-ctx.Done()
		log.Print("stopping")
	}()

	db, err := sql.Open("postgres", "") // uses the PG* environment variables
	if err != nil {
		log.Fatal(err)
	}
	concurrency, batch := 1, 10
	if number, _ := strconv.Atoi(os.Getenv("CONCURRENCY")); number > 1 {
		concurrency, batch = number, 1 // A batch would wait for one handler while others are idle.
	}
	db.SetMaxIdleConns(concurrency + 1)
	db.SetConnMaxLifetime(time.Minute) // so that no connection stays with a server that has become a standby

	ends := make(chan error)
	for i := 0; i < concurrency; i++ {
		go func() { ends <- (&worker{db: db, batch: batch}).run(ctx) }()
	}
	for i := 0; i < concurrency; i++ {
		if failure := <-ends; failure != nil {
			err = failure
			stop()
		}
	}
	if err != nil {
		log.Fatal(err)
	}
}
