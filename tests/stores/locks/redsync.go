// Calls each method of redsync's Mutex on a lock that is held, stolen or expired.
package main

import (
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/redigo"
	"github.com/gomodule/redigo/redis"
)

func main() {
	pool := &redis.Pool{Dial: func() (redis.Conn, error) {
		return redis.Dial("tcp", "127.0.0.1:"+os.Args[1])
	}}
	locks, connection := redsync.New(redigo.NewPool(pool)), pool.Get()
	do := func(words ...any) any {
		reply, err := connection.Do(words[0].(string), words[1:]...)
		if err != nil {
			log.Fatal(err)
		}
		return reply
	}
	for _, event := range [][]any{{"EXPIRE", "lock", 7200}, {"SETEX", "lock", 7200, "thief"}, {"DEL", "lock"}} {
		lock := locks.NewMutex("lock", redsync.WithExpiry(5*time.Hour))
		for _, method := range []func() (bool, error){lock.Extend, lock.Unlock} {
			if err := lock.Lock(); err != nil {
				log.Fatal(err)
			}
			do(event...)
			done, err := method()
			fmt.Printf("%v %v %q %v\n", event, done, fmt.Sprint(err), (do("TTL", "lock").(int64)+1800)/3600)
			do("DEL", "lock")
		}
	}
}
