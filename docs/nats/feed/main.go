// Feed prints every event, starting at the sequence number in its argument.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	from, err := strconv.ParseUint(os.Args[len(os.Args)-1], 10, 64)
	if err != nil || from == 0 {
		log.Fatal("usage: feed SEQUENCE, where the first event is 1")
	}
	log.Fatal(follow(context.Background(), from))
}

func follow(ctx context.Context, next uint64) error {
	key, err := nats.NkeyOptionFromSeed("effectd-data/keys/auditor.nk")
	if err != nil {
		return err
	}
	nc, err := nats.Connect(os.Getenv("NATS_URL"), key, nats.CustomInboxPrefix("_INBOX.main.auditor"), nats.Timeout(10*time.Second),
		nats.MaxReconnects(-1), nats.IgnoreAuthErrorAbort(), nats.PingInterval(5*time.Second))
	if err != nil {
		return err
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		return err
	}
	feed, err := js.Stream(ctx, "EFFECT_FEED")
	if err != nil {
		return err
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		// With a subject, the server returns the first message at or after the sequence number.
		m, err := feed.GetMsg(attempt, next, jetstream.WithGetMsgSubject("effects.event.>"))
		cancel()
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound):
			time.Sleep(250 * time.Millisecond)
		case nc.IsClosed():
			return nats.ErrConnectionClosed
		case err != nil:
			log.Println("waiting:", err)
			time.Sleep(250 * time.Millisecond)
		case m.Sequence != next:
			return fmt.Errorf("the feed now starts at event %d; read older events from the log", m.Sequence)
		default:
			fmt.Println(m.Sequence, m.Header.Get("Effectd-Position"), string(m.Data))
			next++
		}
	}
}
