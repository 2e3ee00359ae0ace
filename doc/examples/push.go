// Pushes a job in a transaction of database/sql. The job exists only if that commits.
//
// Follow the opening comment of doc/clients/go/worker.go, and copy this file beside the worker.
// Create a table and a queue in psql:
//
//     CREATE TABLE purchases (id serial PRIMARY KEY, paid boolean DEFAULT false);
//     SELECT queue_create('purchases');
//
// Then run the program:
//
//     go run push.go # => pushed purchase 1

package main

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"log"

	_ "github.com/lib/pq"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	db, err := sql.Open("postgres", "")
	check(err)
	tx, err := db.Begin()
	check(err)
	defer tx.Rollback()

	var id int64
	check(tx.QueryRow("INSERT INTO purchases DEFAULT VALUES RETURNING id").Scan(&id))
	payload, err := json.Marshal(map[string]int64{"id": id})
	check(err)
	_, err = tx.Exec("SELECT queue_push('purchases', $1)", string(payload))
	check(err)
	check(tx.Commit())
	fmt.Println("pushed purchase", id)
}
