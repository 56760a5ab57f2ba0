package testnode

import (
	"bytes"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/feed"
)

// CheckFeed waits until the feed has caught up, and compares its events with the log's
// (specification section 4). It returns the feed's epoch.
func (r *Fixture) CheckFeed() string {
	r.Helper()
	known := AwaitFeed(r, r.UserClient("auditor"), ReadAll(r, r.AttachLog()))
	js, err := jetstream.New(r.UserClient("auditor").Conn())
	Must(r, err)
	stream, err := js.Stream(r.Context(), wire.FeedStream)
	Must(r, err)
	var have []FeedMessage
	offset := feed.OffsetOf(stream.CachedInfo())
	for state := stream.CachedInfo().State; offset+uint64(len(have)) < state.LastSeq; {
		m, err := stream.GetMsg(r.Context(), offset+uint64(len(have))+1)
		Must(r, err)
		have = append(have, FeedMessage{m.Sequence, m.Header, m.Data})
	}
	CompareFeed(r, ReadAll(r, r.AttachLog()), have, known)
	return known.Epoch
}

// AwaitFeed waits until the feed has caught up with the node and includes the given entries, and
// returns the feed's status.
func AwaitFeed(t testing.TB, c *client.Client, entries []events.Stored) wire.Feed {
	t.Helper()
	var s wire.Status
	n := uint64(0)
	for _, e := range entries {
		n += uint64(len(e.Events))
	}
	Eventually(t, "the feed has every event", func() (fed bool) {
		var err error
		s, err = c.Status(t.Context()) // Status fails while another node is taking over.
		return err == nil && s.Feed.Behind == 0 && s.Feed.Last >= max(n, 1)
	})
	return s.Feed
}

// A FeedMessage is a message read from the feed stream.
type FeedMessage struct {
	number uint64
	header nats.Header
	body   []byte
}

// ReadFeed reads the whole feed.
func ReadFeed(t testing.TB, js jetstream.JetStream) (have []FeedMessage) {
	t.Helper()
	stream, err := js.Stream(t.Context(), wire.FeedStream)
	Must(t, err)
	last, offset := stream.CachedInfo().State.LastSeq, feed.OffsetOf(stream.CachedInfo())
	consumer, err := stream.OrderedConsumer(t.Context(), jetstream.OrderedConsumerConfig{})
	Must(t, err)
	messages, err := consumer.Messages()
	Must(t, err)
	defer messages.Stop()
	for number := offset + 1; number <= last; number++ {
		m, err := messages.Next(jetstream.NextMaxWait(WaitTimeout))
		Must(t, err)
		if meta, err := m.Metadata(); err != nil || meta.Sequence.Stream != number {
			t.Fatalf("message %d is missing: %v", number, err)
		}
		have = append(have, FeedMessage{number, m.Headers(), m.Data()})
	}
	return have
}

// CompareFeed checks that the feed's messages match the events in the log. The feed must reach
// the number known.Last. The log is allowed to be longer than the feed, because it was read
// later.
func CompareFeed(t testing.TB, entries []events.Stored, have []FeedMessage, known wire.Feed) {
	t.Helper()
	if len(have) == 0 || have[len(have)-1].number < known.Last {
		t.Fatalf("the feed ends after %d messages, want it to reach the number %d", len(have), known.Last)
	}
	number := 0
	for n := range entries {
		e := &entries[n]
		for i := range e.Events {
			at := events.Position{Seq: e.Seq, Index: i}.String()
			if number == len(have) {
				return
			}
			m := have[number]
			number++
			if !bytes.Equal(m.body, events.CanonicalOf(&e.Events[i])) || m.header.Get(feed.HeaderPosition) != at ||
				m.header.Get(nats.MsgIdHdr) != string(e.Events[i].ID) || m.header.Get(feed.HeaderEntrySHA256) != string(e.SHA256) {
				t.Fatalf("message %d is not event %s: %v %s", number, at, m.header, m.body)
			}
		}
	}
	if number < len(have) {
		t.Fatalf("the feed has %d messages, the log %d events", len(have), number)
	}
}
