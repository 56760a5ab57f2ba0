// Feed prints every event, starting at the sequence number in its argument. It records the last one
// in printed.txt, to notice a restore between two runs, so give each reader its own directory.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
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
	r := &reader{nc: nc, feed: feed, next: next}
	if next > 1 {
		last, err := os.ReadFile("printed.txt")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		r.last = string(last)
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := r.step(attempt)
		cancel()
		switch {
		case nc.IsClosed():
			return nats.ErrConnectionClosed
		case err != nil:
			log.Println("waiting:", err)
			time.Sleep(250 * time.Millisecond)
		}
	}
}

type reader struct {
	nc    *nats.Conn
	feed  jetstream.Stream
	next  uint64
	epoch string // in which next is valid
	last  string // the position and the ID of the last event
}

// step prints the next event, if there is one. It returns only errors that a retry can fix.
func (r *reader) step(ctx context.Context) error {
	m, err := r.get(ctx, r.next)
	if err != nil {
		return err
	}
	info, err := r.feed.Info(ctx) // after the message, which has no epoch
	if err != nil {
		return err
	}
	// A server that was rolled back with its whole disk has its old epoch, but a new ID.
	switch epoch := info.Config.Metadata["effectd_epoch"] + " " + r.nc.ConnectedServerId(); {
	case epoch != r.epoch:
		if err := r.checkHistory(ctx, info.State.LastSeq); err != nil {
			return err
		}
		r.epoch = epoch
	case m == nil:
		time.Sleep(250 * time.Millisecond)
	case m.Sequence != r.next:
		log.Fatalf("the feed now starts at event %d; read older events from the log", m.Sequence)
	default:
		r.record(m)
		fmt.Println(m.Sequence, m.Header.Get("Effectd-Position"), string(m.Data))
		r.next++
	}
	return nil
}

// get returns the first message at or after a sequence number, or nil.
func (r *reader) get(ctx context.Context, seq uint64) (*jetstream.RawStreamMsg, error) {
	m, err := r.feed.GetMsg(ctx, seq, jetstream.WithGetMsgSubject("effects.event.>"))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	return m, err
}

// checkHistory exits unless the log still has the last event. The log is a chain, so it then has all
// earlier ones under the same numbers.
func (r *reader) checkHistory(ctx context.Context, feedEnd uint64) error {
	switch {
	case r.next == 1:
		return nil
	case r.last != "":
		if found, err := r.isLastInLog(ctx); found || err != nil {
			return err
		}
	case r.epoch == "" && r.next-1 <= feedEnd: // the first run
		m, err := r.get(ctx, r.next-1)
		if m != nil {
			r.record(m)
		}
		return err
	}
	log.Fatalf("the ledger may have lost events before %d in a restore; start again at 1, and deduplicate by ID", r.next)
	return nil
}

func (r *reader) isLastInLog(ctx context.Context) (bool, error) {
	position, id, _ := strings.Cut(r.last, " ")
	entry, _, _ := strings.Cut(position, ".")
	m, err := r.nc.RequestWithContext(ctx, "effects.api.main.auditor.log.read", fmt.Appendf(nil, `{"from": %s, "limit": 1}`, entry))
	if err != nil {
		return false, err
	}
	type event struct{ ID string }
	var reply struct {
		Items []struct{ Events []event }
		Error *struct{ Message string }
	}
	if err := json.Unmarshal(m.Data, &reply); err != nil {
		return false, err
	}
	if reply.Error != nil {
		return false, errors.New(reply.Error.Message)
	}
	return len(reply.Items) > 0 && slices.Contains(reply.Items[0].Events, event{id}), nil
}

func (r *reader) record(m *jetstream.RawStreamMsg) {
	r.last = m.Header.Get("Effectd-Position") + " " + m.Header.Get("ce-id")
	temporary := fmt.Sprint("printed.", os.Getpid())
	err := os.WriteFile(temporary, []byte(r.last), 0o600)
	if err == nil {
		err = os.Rename(temporary, "printed.txt")
	}
	if err != nil {
		log.Fatal(err)
	}
}
