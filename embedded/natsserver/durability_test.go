package natsserver

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// These tests show the faults for which an external server should have version 2.15.4.

// A storedLog is the log's stream on a server that a test can kill.
type storedLog struct {
	*testing.T
	dir    string
	server *Server
	js     jetstream.JetStream
}

func openStoredLog(t *testing.T, dir string) *storedLog {
	t.Helper()
	l := &storedLog{T: t, dir: dir}
	var err error
	l.server, err = Start(t.Context(), Options{StoreDir: dir, Logger: discardLogger()})
	l.check(err)
	t.Cleanup(func() { _ = l.server.Shutdown(context.Background()) })
	l.js, err = jetstream.New(connectService(t, l.server, Ledger), jetstream.WithDefaultTimeout(waitTimeout))
	l.check(err)
	return l
}

func createStoredLog(t *testing.T, compression jetstream.StoreCompression) (*storedLog, jetstream.StreamConfig) {
	t.Helper()
	l := openStoredLog(t, t.TempDir())
	config := jetstream.StreamConfig{Name: wire.LogStream, Subjects: []string{wire.LogSubject}, Compression: compression}
	_, err := l.js.CreateStream(t.Context(), config)
	l.check(err)
	l.server.BoundCaches()
	return l, config
}

func (l *storedLog) check(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *storedLog) path(name string) string {
	return filepath.Join(l.dir, "jetstream", LedgerAccount, "streams", wire.LogStream, name)
}

// killAndRestart starts a server on the files as they are now, without the work of a shutdown.
func (l *storedLog) killAndRestart() *storedLog {
	l.Helper()
	dir := l.TempDir()
	l.check(os.CopyFS(dir, os.DirFS(l.dir)))
	return openStoredLog(l.T, dir)
}

func testEntry(seq uint64) []byte { return bytes.Repeat([]byte{'a' + byte(seq)}, 1000) }

func (l *storedLog) appendEntry(seq uint64) {
	l.Helper()
	_, err := l.js.Publish(l.Context(), wire.LogSubject, testEntry(seq), jetstream.WithExpectLastSequence(seq-1))
	l.check(err)
}

func (l *storedLog) wantEntries(last uint64) {
	l.Helper()
	stream, err := l.js.Stream(l.Context(), wire.LogStream)
	if err != nil {
		l.Fatalf("open the log: %v, want %d entries", err, last)
	}
	for seq := uint64(1); seq <= last; seq++ {
		if m, err := stream.GetMsg(l.Context(), seq); err != nil || !bytes.Equal(m.Data, testEntry(seq)) {
			l.Errorf("entry %d: error = %v, want the entry as it was acknowledged", seq, err)
		}
	}
}

// The server stores a stream's configuration and its checksum in two files.
func TestKillDuringUpdateKeepsTheStream(t *testing.T) {
	l, config := createStoredLog(t, jetstream.NoCompression)
	l.appendEntry(1)
	// A directory in place of the checksum's temporary file stops the update between the two.
	obstacle := l.path("meta.sum.tmp")
	l.check(os.Mkdir(obstacle, 0o700))
	config.MaxBytes = 1 << 30
	_, _ = l.js.UpdateStream(l.Context(), config) // the server does not report the store's error
	l.check(os.RemoveAll(obstacle))
	if !l.hasFileWith(`"max_bytes":1073741824`) {
		t.Fatal("no file has the new configuration, want an update that has begun")
	}

	l = l.killAndRestart()
	l.wantEntries(1)
	l.appendEntry(2)
}

func (l *storedLog) hasFileWith(text string) bool {
	names, err := filepath.Glob(l.path("meta.*"))
	l.check(err)
	for _, name := range names {
		if content, _ := os.ReadFile(name); bytes.Contains(content, []byte(text)) {
			return true
		}
	}
	return false
}

// If the first write to a block fails, the restarted server removes the empty file. It must not then
// append plain messages to the compressed block before it.
func TestFailedWriteKeepsCompressedBlockReadable(t *testing.T) {
	l, _ := createStoredLog(t, jetstream.S2Compression)
	l.appendEntry(1)
	l.appendEntry(2)
	store, err := findStore(l.server, wire.LogStream)
	l.check(err)
	withLockedField(store, "fcfg", reflect.Struct, func(v reflect.Value) { v.FieldByName("BlockSize").SetUint(2500) })
	l.appendEntry(3) // begins the second block
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(time.Millisecond) {
		if info, err := os.Stat(l.path("msgs/1.blk")); err == nil && info.Size() < 1000 {
			break
		} else if time.Now().After(deadline) {
			t.Fatal("the first block is plain, want it compressed")
		}
	}
	l.check(os.Truncate(l.path("msgs/2.blk"), 0)) // as if the third write had failed

	l = l.killAndRestart()
	l.appendEntry(3)
	l.wantEntries(3)
	l.killAndRestart().wantEntries(3)
}
