// Feed prints every event, starting at the sequence number in its argument. After a restore, the events
// come again under higher numbers, so deduplicate them by ID.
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
	// With a subject, the server returns the first message at or after the sequence number.
	get := func(seq uint64) (*jetstream.RawStreamMsg, error) {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		return feed.GetMsg(ctx, seq, jetstream.WithGetMsgSubject("effects.event.>"))
	}
	var last, before *jetstream.RawStreamMsg
	for !nc.IsClosed() {
		m, err := get(next)
		if err == nil && last != nil {
			before, err = get(last.Sequence)
		}
		if err != nil {
			if !errors.Is(err, jetstream.ErrMsgNotFound) {
				log.Println("waiting:", err)
			}
			time.Sleep(250 * time.Millisecond)
			continue
		}
		position := m.Header.Get("Effectd-Position")
		if m.Sequence != next && position != "1.0" {
			return fmt.Errorf("the feed now starts at number %d, position %s; read older events from the log", m.Sequence, position)
		}
		// A ledger whose whole disk was rolled back may not notice, and then reuses numbers.
		if last != nil && before.Sequence == last.Sequence && string(before.Data) != string(last.Data) {
			return fmt.Errorf("event %d is no longer in the log; start again at 1", last.Sequence)
		}
		fmt.Println(m.Sequence, position, string(m.Data))
		last, next = m, m.Sequence+1
	}
	return nats.ErrConnectionClosed
}
