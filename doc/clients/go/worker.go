// A complete qlog worker on database/sql and lib/pq. Replace queues and handle. See doc/howto/other-clients.md.
package main

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"math/rand"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/lib/pq"
)

var queues = pq.StringArray{"urgent", "payments"}

// SQLSTATEs and their classes.
var (
	notItsFault    = []string{"QL001", "40001", "40P01"} // a lost lease, or a conflict between transactions
	tooManyWaiters = []string{"53400"}
	permanent      = []string{"22", "42", "54"} // a bad argument, a missing queue or privilege, a fixed limit
)

type message struct {
	lease   int64
	id      string
	payload []byte
}

// handle does the work for one message. It commits together with the ack.
func handle(tx *sql.Tx, m message) error {
	_, err := tx.Exec("INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, $1)", string(m.payload))
	return err
}

// run works until ctx ends or an error is permanent. database/sql replaces lost connections.
func run(ctx context.Context, db *sql.DB) error {
	failures := 0
	for ctx.Err() == nil {
		switch err := step(ctx, db); {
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
func step(ctx context.Context, db *sql.DB) error {
	batch, err := pop(db)
	if err != nil {
		return err
	}
	if len(batch) == 0 {
		_, err = db.ExecContext(ctx, "CALL queue_wait(queues => $1, wait => $2)", queues, "2 s")
		return err
	}
	for _, m := range batch {
		if ctx.Err() != nil {
			_, err = db.Exec("SELECT queue_release($1)", m.lease)
			return err
		}
		if failure := process(db, m); failure != nil {
			if err = giveBack(db, m, failure); err != nil {
				return err
			}
		}
	}
	return nil
}

func pop(db *sql.DB) ([]message, error) {
	rows, err := db.Query("SELECT lease_id, message_id, payload FROM queue_pop(queues => $1, batch => 10)", queues)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var batch []message
	for rows.Next() {
		var m message
		if err = rows.Scan(&m.lease, &m.id, &m.payload); err != nil {
			return nil, err
		}
		batch = append(batch, m)
	}
	return batch, rows.Err()
}

// process handles one message in a transaction.
func process(db *sql.DB, m message) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()

	// The ack takes effect at COMMIT. Calling it first skips a message that is no longer ours.
	if _, err = tx.Exec("SELECT queue_ack($1, $2, strict => true)", m.lease, pq.StringArray{m.id}); err != nil {
		return err
	}
	if err = handle(tx, m); err != nil {
		return err
	}
	return tx.Commit()
}

// giveBack answers a message whose handling has failed.
func giveBack(db *sql.DB, m message, failure error) (err error) {
	log.Printf("message %s failed: %v", m.id, failure)
	if is(failure, notItsFault) {
		_, err = db.Exec("SELECT queue_release($1, $2)", m.lease, pq.StringArray{m.id})
		return err
	}
	reason := strings.ToValidUTF8(strings.ReplaceAll(failure.Error(), "\x00", ""), "?")
	_, err = db.Exec("SELECT queue_nack($1, $2, reason => $3)", m.lease, pq.StringArray{m.id}, reason)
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

func pause(ctx context.Context, duration time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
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
	if err == nil {
		db.SetConnMaxLifetime(time.Minute) // so that no connection stays with a server that has become a standby
		err = run(ctx, db)
	}
	if err != nil {
		log.Fatal(err)
	}
}
