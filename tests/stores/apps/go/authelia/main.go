// An application with Authelia's session library whose pages count clicks.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/bsm/redislock"
	"github.com/fasthttp/session/v2"
	provider "github.com/fasthttp/session/v2/providers/redis"
	"github.com/redis/go-redis/v9"
	"github.com/valyala/fasthttp"
)

var (
	sessions = session.New(session.Config{CookieName: "authelia_session", Expiration: time.Hour})
	locks    *redislock.Client
)

func page(request *fasthttp.RequestCtx) error {
	switch string(request.Path()) {
	case "/login":
		if err := sessions.Regenerate(request); err != nil {
			return err
		}
	case "/logout":
		return sessions.Destroy(request)
	case "/read":
		return count(request, 0)
	case "/locked":
		return countWithLock(request)
	}
	return count(request, 1)
}

func count(request *fasthttp.RequestCtx, step int64) error {
	store, err := sessions.Get(request)
	if err != nil {
		return err
	}
	if seconds := request.Request.Header.Cookie("lifetime"); seconds != nil {
		lifetime, _ := time.ParseDuration(string(seconds) + "s")
		if err := store.SetExpiration(lifetime); err != nil {
			return err
		}
	}
	clicks, _ := store.Get("clicks").(int64)
	store.Set("clicks", clicks+step)
	request.SetBodyString(strconv.FormatInt(clicks+step, 10))
	return sessions.Save(request, store)
}

// countWithLock sends all scripts of redislock 0.10, which oauth2-proxy 7.15.6 uses. Authelia itself
// has no lock.
func countWithLock(request *fasthttp.RequestCtx) error {
	ctx, key := context.Background(), "lock:"+string(request.Request.Header.Cookie("authelia_session"))
	retry := &redislock.Options{RetryStrategy: redislock.LinearBackoff(10 * time.Millisecond)}
	lock, err := locks.Obtain(ctx, key, time.Minute, retry)
	if err != nil {
		return err
	}
	if err := lock.Refresh(ctx, time.Hour, nil); err != nil {
		return err
	}
	if left, err := lock.TTL(ctx); err != nil || left <= time.Minute {
		return errors.Join(err, errors.New("the lock was not extended"))
	}
	return errors.Join(count(request, 1), lock.Release(ctx))
}

func main() {
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	if err != nil {
		log.Fatal(err)
	}
	locks = redislock.New(redis.NewClient(options))
	store, err := provider.New(provider.Config{KeyPrefix: "authelia-session", Addr: options.Addr})
	if err != nil {
		log.Fatal(err)
	}
	if err := sessions.SetProvider(store); err != nil {
		log.Fatal(err)
	}
	log.Fatal(fasthttp.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), func(request *fasthttp.RequestCtx) {
		if err := page(request); err != nil {
			log.Print(err)
			request.Error(err.Error(), fasthttp.StatusInternalServerError)
		}
	}))
}
