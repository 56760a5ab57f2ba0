package natsserver

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// BoundCaches can access the cache setting in the version of the NATS server that we build with,
// even for streams that were recovered at startup.
func TestBoundCachesShortensCacheExpiry(t *testing.T) {
	s := startServer(t)
	nc, err := s.Conn(t.Context(), Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, _ := jetstream.New(nc)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "EFFECTS", Subjects: []string{"effects.log"}}); err != nil {
		t.Fatal(err)
	}
	keeps := func(when string, want time.Duration, blockBytes uint64) {
		t.Helper()
		var got []time.Duration
		err := forEachFileStore(backendOf(s).nats.Load(), func(c *server.FileStoreConfig) {
			got = append(got, c.CacheExpire)
			if c.BlockSize != blockBytes {
				t.Errorf("%s: block size = %d, want %d", when, c.BlockSize, blockBytes)
			}
		})
		if err != nil || !slices.Equal(got, []time.Duration{want}) {
			t.Errorf("%s: %v, %v", when, got, err)
		}
	}
	keeps("server default", 10*time.Second, 8<<20)
	s.BoundCaches()
	keeps("bounded", blockCacheExpiry, maxBlockBytes)
	if err := s.Reopen(t.Context()); err != nil {
		t.Fatal(err)
	}
	keeps("after a restart", blockCacheExpiry, maxBlockBytes)
}

// PurgeThrough removes only one subject's older messages, and they stay removed after a restart.
func TestPurgeThroughKeepsOtherMessages(t *testing.T) {
	s := startServer(t)
	nc, err := s.Conn(t.Context(), Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, _ := jetstream.New(nc)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q", Subjects: []string{"effects.node.*"}, DenyPurge: true}); err != nil {
		t.Fatal(err)
	}
	for _, name := range "babaa" {
		if _, err := js.Publish(t.Context(), "effects.node."+string(name), nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.PurgeThrough("Q", "effects.node.a", 4), s.PurgeThrough("Q", "effects.node.b", 0), s.Reopen(t.Context())); err != nil {
		t.Fatal(err)
	}
	stores, err := listStores(backendOf(s).nats.Load())
	if err != nil {
		t.Fatal(err)
	}
	if state := stores["Q"].State(); state.Msgs != 3 || !slices.Equal(state.Deleted, []uint64{2, 4}) {
		t.Errorf("%d messages remain, without %v, want 3, without [2 4]", state.Msgs, state.Deleted)
	}
}

// fillStream creates a stream with messages of the given sizes. Message n starts with [messageMark].
func fillStream(t *testing.T, s *Server, name string, sizes ...int) jetstream.Stream {
	t.Helper()
	js, _ := jetstream.New(connectService(t, s, Ledger))
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{"effects.node." + name}, DenyPurge: true})
	if err != nil {
		t.Fatal(err)
	}
	s.BoundCaches()
	for i, size := range sizes {
		if _, err := js.Publish(t.Context(), "effects.node."+name, append(messageMark(i+1), make([]byte, size)...)); err != nil {
			t.Fatal(err)
		}
	}
	return stream
}

func messageMark(n int) []byte { return fmt.Appendf(nil, "secret %d.", n) }

// findOnDisk returns the size of the file that has each of a stream's first n messages, or zero.
func findOnDisk(t *testing.T, s *Server, stream string, n int) []int {
	t.Helper()
	sizes := make([]int, n)
	files, _ := filepath.Glob(filepath.Join(s.opts.StoreDir, "jetstream", LedgerAccount, "streams", stream, "msgs", "*.blk*"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for i := range sizes {
			if bytes.Contains(text, messageMark(i+1)) {
				sizes[i] = len(text)
			}
		}
	}
	return sizes
}

// Erasing a message rewrites its block, so a small one never shares a block with much else.
func TestErasedStreamsHaveSmallBlocks(t *testing.T) {
	s := startServer(t)
	for _, name := range []string{wire.RequestStream, wire.PayloadStream, wire.ResponseStream} {
		stream := fillStream(t, s, name, 100, 60<<10, 60<<10, 100, 60<<10, 250<<10, 100)
		for i, size := range findOnDisk(t, s, name, 7) {
			if size == 0 || size > 180<<10 && i != 5 {
				t.Errorf("%s: the block of message %d has %d bytes, want up to 180 KiB", name, i+1, size)
			}
		}
		for _, seq := range []uint64{4, 6, 7} {
			if err := stream.SecureDeleteMsg(t.Context(), seq); err != nil {
				t.Fatal(err)
			}
		}
		if got := findOnDisk(t, s, name, 7); got[3]+got[5]+got[6] > 0 || got[4] == 0 {
			t.Errorf("%s: sizes of the messages' files = %v, want none for 4, 6 and 7", name, got)
		}
	}
}

func TestDropOldestBlocksErasesOnlyWholeBlocksInRange(t *testing.T) {
	s := startServer(t)
	fillStream(t, s, wire.PayloadStream, slices.Repeat([]int{40 << 10}, 11)...) // three in a block
	for _, step := range []struct{ first, last, before, oldest uint64 }{
		{2, 9, 0, 1}, // message 1 is needed
		{1, 2, 0, 1},
		{1, 5, 4, 4},
		{1, 6, 7, 7},
		{7, 11, 10, 10}, // the last block is still being written
		{10, 11, 0, 10},
	} {
		before, err := s.DropOldestBlocks(wire.PayloadStream, step.first, step.last)
		if err != nil || before != step.before {
			t.Fatalf("%+v: before = %d, %v", step, before, err)
		}
		for i, size := range findOnDisk(t, s, wire.PayloadStream, 11) {
			if want := uint64(i+1) >= step.oldest; want != (size > 0) {
				t.Errorf("%+v: message %d is on disk = %v, want %v", step, i+1, size > 0, want)
			}
		}
	}
	// Without its index, the server reads the blocks, as it does after a kill.
	s.stop()
	index := filepath.Join(s.opts.StoreDir, "jetstream", LedgerAccount, "streams", wire.PayloadStream, "msgs", "index.db")
	if err := errors.Join(os.Remove(index), s.Reopen(t.Context())); err != nil {
		t.Fatal(err)
	}
	store, err := findStore(s, wire.PayloadStream)
	if err != nil {
		t.Fatal(err)
	}
	if state := store.State(); state.FirstSeq != 10 || state.Msgs != 2 || state.Lost != nil {
		t.Errorf("state after a restart = %+v, want messages 10 and 11", state)
	}
}

// A kill between a deletion and its compaction, or within an erasure, leaves a deleted message in its file.
func TestCompactBlocksRemovesWhatAnEarlierProcessHasDeleted(t *testing.T) {
	s := startServer(t)
	stream := fillStream(t, s, wire.PayloadStream, slices.Repeat([]int{40 << 10}, 14)...) // three in a block
	deleted := []uint64{1, 5, 9, 10}
	for _, seq := range deleted {
		if err := stream.DeleteMsg(t.Context(), seq); err != nil {
			t.Fatal(err)
		}
	}
	index := filepath.Join(s.opts.StoreDir, "jetstream", LedgerAccount, "streams", wire.PayloadStream, "msgs", "index.db")
	for range 2 { // the second start reads the compacted blocks
		s.stop()
		if err := errors.Join(os.Remove(index), s.Reopen(t.Context()), s.CompactBlocks(wire.PayloadStream)); err != nil {
			t.Fatal(err)
		}
		store, err := findStore(s, wire.PayloadStream)
		if err != nil {
			t.Fatal(err)
		}
		for i, size := range findOnDisk(t, s, wire.PayloadStream, 14) {
			_, err := store.LoadMsg(uint64(i+1), nil)
			if want := !slices.Contains(deleted, uint64(i+1)); want != (size > 0) || want != (err == nil) {
				t.Errorf("message %d is on disk = %v, and loads with %v; want it to exist = %v", i+1, size > 0, err, want)
			}
		}
		if first, err := s.OpenBlock(wire.PayloadStream); first != 13 || err != nil {
			t.Errorf("OpenBlock = %d, %v, want 13", first, err)
		}
	}
}
