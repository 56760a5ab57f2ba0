package natsserver

import (
	"context"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// A message that cannot be written to an empty block does not use up its sequence number.
func TestFailedWriteToEmptyBlockLeavesNoHole(t *testing.T) {
	failed := make(chan struct{})
	s, err := Start(t.Context(), Options{StoreDir: t.TempDir(), Logger: slog.New(logHook(func(message string) {
		if strings.Contains(message, "JetStream stream 'EFFECTD > EFFECTS' critical write error") {
			close(failed)
		}
	}))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Shutdown(context.WithoutCancel(t.Context())) })
	js, err := jetstream.New(connectService(t, s, Ledger))
	if err == nil {
		_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: wire.LogStream, Subjects: []string{wire.LogSubject}})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.BoundCaches()
	store, err := findStore(s, wire.LogStream)
	if err != nil {
		t.Fatal(err)
	}
	var block any
	withLockedField(store, "lmb", reflect.Pointer, func(v reflect.Value) { block = v.Interface() })
	withLockedField(block, "mfd", reflect.Pointer, func(v reflect.Value) { err = v.Interface().(*os.File).Close() })
	if err == nil {
		err = js.Conn().Publish(wire.LogSubject, []byte("refused"))
	}
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-failed:
	case <-time.After(waitTimeout):
		t.Fatal("the write did not fail")
	}

	// The store reports a lost message when it has copied the block's numbers to its state.
	for deadline := time.Now().Add(waitTimeout); store.State().Lost == nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the store did not rebuild its state")
		}
	}
	if got := store.State().LastSeq; got != 0 {
		t.Errorf("last sequence number after the failure = %d, want 0", got)
	}
	js.Conn().Close()
	err = s.Reopen(t.Context())
	if err == nil {
		js, err = jetstream.New(connectService(t, s, Ledger))
	}
	if err == nil {
		_, err = js.Publish(t.Context(), wire.LogSubject, []byte("stored"), jetstream.WithExpectLastSequence(0))
	}
	if err != nil {
		t.Errorf("after a restart: %v", err)
	}
}
