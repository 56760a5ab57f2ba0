package queuediff

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

func TestBackupReadsEachQueuedRequestOnce(t *testing.T) {
	t.Parallel()
	srv := testkit.StartNATS(t, &server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir()})
	js := srv.ConnectJetStream(jetstream.WithDefaultTimeout(time.Minute))
	conn := js.Conn()
	create := func() jetstream.Stream {
		c := intake.Config{QueuedPerPrincipal: 2 * maxDeletedListed}.RequestStream()
		c.DenyPurge = false
		stream, err := js.CreateStream(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		return stream
	}
	publish := func(bodies string) {
		for _, body := range bodies {
			if _, err := js.Publish(t.Context(), wire.RequestsSubject("main", "p"), []byte{byte(body)}); err != nil {
				t.Fatal(err)
			}
		}
	}
	var cursor Cursor
	var all []archive.Message
	wantCopy := func(want string, maxCalls uint64) {
		t.Helper()
		before, got := conn.Stats().OutMsgs, ""
		c, err := Read(t.Context(), js, cursor)
		all = slices.DeleteFunc(all, func(m archive.Message) bool { return c.IsWhole || slices.Contains(c.Removed, m.Seq) })
		all, cursor = append(all, c.Added...), c.Next
		for _, m := range all {
			got += string(m.Data)
		}
		if calls := conn.Stats().OutMsgs - before; err != nil || got != want || calls > maxCalls {
			t.Errorf("copy = %q (%v) after %d calls, want %q after at most %d", got, err, calls, want, maxCalls)
		}
	}

	stream := create()
	publish("abcdefghijklmnop")
	wantCopy("abcdefghijklmnop", 19)
	wantCopy("abcdefghijklmnop", 1)
	for _, seq := range []uint64{1, 2, 5, 16} {
		if err := stream.DeleteMsg(t.Context(), seq); err != nil {
			t.Fatal(err)
		}
	}
	publish("q")
	wantCopy("cdfghijklmnoq", 7)

	if err := js.DeleteStream(t.Context(), wire.RequestStream); err != nil {
		t.Fatal(err)
	}
	stream = create()
	publish("ABCDEFGHIJKLMNOPQR")
	wantCopy("ABCDEFGHIJKLMNOPQR", 21)

	// Too many requests pass the waiting ones for the server to list them.
	long := strings.Repeat("x", 500)
	publish(long)
	wantCopy("ABCDEFGHIJKLMNOPQR"+long, 640)
	passing := wire.RequestsSubject("main", "passing")
	for range maxDeletedListed {
		conn.Publish(passing, nil)
	}
	if _, err := js.Publish(t.Context(), passing, nil); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(stream.Purge(t.Context(), jetstream.WithPurgeSubject(passing)), stream.DeleteMsg(t.Context(), 1), stream.DeleteMsg(t.Context(), 4)); err != nil {
		t.Fatal(err)
	}
	publish("y")
	if _, err := Read(t.Context(), js, cursor); err != nil { // as if the backup then failed
		t.Fatal(err)
	}
	wantCopy("BCEFGHIJKLMNOPQR"+long+"y", 8)
}
