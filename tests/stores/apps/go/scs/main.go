// An application with scs and redigo whose pages count clicks.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/alexedwards/scs/redisstore"
	"github.com/alexedwards/scs/v2"
	"github.com/gomodule/redigo/redis"
)

func page(sessions *scs.SessionManager, writer http.ResponseWriter, request *http.Request) {
	var err error
	ctx, path := request.Context(), request.URL.Path
	switch path {
	case "/login":
		err = sessions.RenewToken(ctx)
	case "/logout":
		err = sessions.Destroy(ctx)
	}
	if err != nil {
		sessions.ErrorFunc(writer, request, err)
		return
	}
	if path == "/" || path == "/login" {
		sessions.Put(ctx, "clicks", sessions.GetInt(ctx, "clicks")+1)
	}
	fmt.Fprint(writer, sessions.GetInt(ctx, "clicks"))
}

func main() {
	usual := scs.New()
	usual.Lifetime = 365 * 24 * time.Hour
	usual.Store = redisstore.New(&redis.Pool{MaxIdle: 10, Dial: func() (redis.Conn, error) {
		return redis.DialURL(os.Getenv("REDIS_URL"), redis.DialReadTimeout(3*time.Second))
	}})
	http.HandleFunc("/", func(writer http.ResponseWriter, request *http.Request) {
		sessions := *usual
		if cookie, err := request.Cookie("lifetime"); err == nil {
			sessions.IdleTimeout, _ = time.ParseDuration(cookie.Value + "s")
		}
		sessions.LoadAndSave(http.HandlerFunc(func(writer http.ResponseWriter, request *http.Request) {
			page(&sessions, writer, request)
		})).ServeHTTP(writer, request)
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), nil))
}
