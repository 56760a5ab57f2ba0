package rehearsal

import (
	"bytes"
	"embed"
	"fmt"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file loads recorded logs. A file is compressed with zstd, and has one entry on each line. A
// file with several logs has a line "# NAME" before each.

//go:embed logs
var logs embed.FS

// Recorded returns a world that continues one of the logs in the directory logs. Each format has
// "formatN/start", which is [New] in that format, and the walks that package aggregate's tests
// record. A log in a format that is no longer written needs [World.Upgrade] before any command.
func Recorded(name string) *World {
	data, err := logs.ReadFile("logs/" + name + ".jsonl.zst")
	if err != nil {
		panic(err)
	}
	entries, err := DecodeLog(data)
	if err != nil {
		panic(fmt.Sprintf("log %s: %v", name, err))
	}
	return Resume(entries)
}

// Resume returns a world that continues a log at the time of its last entry.
func Resume(entries []events.Stored) *World {
	w := Empty()
	for _, e := range entries {
		w.State.Apply(&e)
		w.At, w.Life = e.Time, e.Writer
	}
	w.State.ClearTouched()
	w.Entries, w.incarnations = append(w.Entries, entries...), 1
	return w
}

// Upgrade restarts the node, and switches the log to the newest format.
func (w *World) Upgrade() {
	open := w.Takeover().(aggregate.OpenLedger)
	open.Upgrade, open.Fingerprint = true, w.State.Head().Fingerprint
	w.mustDo(open)
}

// TakeOverWith restarts the node with a recorded entry, as the world that recorded it did. This version
// opens and upgrades a log only in the newest format, so no command leads to the one before it.
func (w *World) TakeOverWith(opened events.Stored) {
	w.Takeover()
	w.At, w.decided = opened.Time, w.decided+1
	w.State.Apply(&opened)
	w.State.ClearTouched()
	w.Entries = append(w.Entries, opened)
}

// EncodeLog returns the contents of a file with one log.
func EncodeLog(entries []events.Stored) []byte {
	var text []byte
	for _, e := range entries {
		text = append(append(text, e.Body...), '\n')
	}
	return Compress(text)
}

// DecodeLog reads a file with one log.
func DecodeLog(data []byte) ([]events.Stored, error) {
	all, err := DecodeLogs(data)
	if err != nil {
		return nil, err
	}
	return all[""].Open()
}

// A Log is the stored entries of a recorded log.
type Log [][]byte

// Open decodes the entries.
func (l Log) Open() (entries []events.Stored, err error) {
	entries = make([]events.Stored, len(l))
	for i, body := range l {
		if entries[i], err = events.Open(body); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return entries, nil
}

// DecodeLogs reads a file with several logs, and returns them by name.
func DecodeLogs(data []byte) (map[string]Log, error) {
	text, err := Decompress(data)
	if err != nil {
		return nil, err
	}
	all, name := map[string]Log{}, ""
	for line := range bytes.Lines(text) {
		line = bytes.TrimSuffix(line, []byte("\n"))
		if bytes.HasPrefix(line, []byte("#")) {
			name = strings.TrimSpace(string(line[1:]))
		} else {
			all[name] = append(all[name], line)
		}
	}
	return all, nil
}

// Compress compresses a recording.
func Compress(text []byte) []byte {
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithEncoderConcurrency(1)) // the options are valid
	return encoder.EncodeAll(text, nil)
}

// Decompress reverses [Compress].
func Decompress(data []byte) ([]byte, error) { return zstd.DecodeTo(nil, data) }
