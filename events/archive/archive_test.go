package archive

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/s2"
	natsarchive "github.com/nats-io/nats-server/v2/server/archive"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// newTestLog returns a hash-chained log of n entries, each roughly `size` bytes long.
func newTestLog(ledger events.LedgerID, n, size int) (log []events.Stored) {
	prev := events.ZeroDigest
	for i := range n {
		at := events.Instant(1_800_000_000_000_000_000 + i)
		ev := events.Event{V: events.Format, ID: events.EventID(fmt.Sprintf("01K%023d", i)), Type: events.TypeTaskClosed, Time: at, Tenant: "main", Actor: "main/operator",
			TaskID: events.TaskID(fmt.Sprint("t", i)), Data: events.TaskClosed{Reason: strings.Repeat("é\n", size/2)}}
		s := events.Seal(events.Entry{V: events.Format, LedgerID: ledger, Seq: uint64(i) + 1, Prev: prev, Time: at, Writer: "w", Events: []events.Event{ev}})
		log, prev = append(log, s), s.SHA256
	}
	return log
}

// smallMemberBytes is the amount of uncompressed data that these tests put in each gzip member or
// zstd frame.
const smallMemberBytes = 64 << 10

func writeExport(t *testing.T, file string, entries ...events.Stored) {
	t.Helper()
	w, err := Append(file)
	if err != nil {
		t.Fatal(err)
	}
	w.memberBytes = smallMemberBytes
	for _, s := range entries {
		if _, err := w.Write(s.Body); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}

// readExport reads the entries of an export file. If it encounters an error, it returns the error
// along with the entries read so far.
func readExport(t *testing.T, file string) (out []events.Stored, err error) {
	t.Helper()
	r, err := Open(file)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return readAllEntries(r)
}

func readAllEntries(r *Reader) (out []events.Stored, err error) {
	for {
		s, err := r.Entry()
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return out, err
		}
		out = append(out, s)
	}
}

func checkEntries(t *testing.T, got, want []events.Stored) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%d entries, want %d", len(got), len(want))
	}
	for i := range got {
		if !bytes.Equal(got[i].Body, want[i].Body) {
			t.Fatalf("entry %d differs", i+1)
		}
	}
}

var exportFileNames = []string{"log.jsonl", "log.jsonl.gz", "log.jsonl.zst"}

// In every compression format, reading an export returns exactly the entries that were written,
// even if they were appended in several batches (invariant R1).
func TestExportRoundTrip(t *testing.T) {
	log := newTestLog("L", 50, 300)
	for _, name := range exportFileNames {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), name)
			writeExport(t, file, log[:20]...)
			writeExport(t, file)
			writeExport(t, file, log[20:]...)
			got, err := readExport(t, file)
			if err != nil {
				t.Fatal(err)
			}
			checkEntries(t, got, log)
		})
	}
}

// An export that is truncated at any offset is never mistaken for a shorter log, and resuming the
// export produces a complete file (invariants R3 and R4).
func TestResumeAfterTruncation(t *testing.T) {
	log := newTestLog("L", 3, 4)
	for _, name := range exportFileNames {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			whole := filepath.Join(dir, name)
			// maps a file size to the number of entries in the file at that size
			ends := map[int]int{}
			for i := range log {
				writeExport(t, whole, log[i])
				info, err := os.Stat(whole)
				if err != nil {
					t.Fatal(err)
				}
				ends[int(info.Size())] = i + 1
				if name == exportFileNames[0] { // the last newline may be missing
					ends[int(info.Size())-1] = i + 1
				}
			}
			text, err := os.ReadFile(whole)
			if err != nil {
				t.Fatal(err)
			}
			for cut := 1; cut < len(text); cut += 1 + cut%17 {
				file := filepath.Join(dir, fmt.Sprint(cut, name))
				if err := os.WriteFile(file, text[:cut], 0o600); err != nil {
					t.Fatal(err)
				}
				if got, err := readExport(t, file); err == nil && ends[cut] != len(got) || err != nil && ends[cut] > 0 || err != nil && strings.Contains(err.Error(), "EOF") && cut > 10 {
					t.Fatalf("cut at %d of %d: %d entries, %v", cut, len(text), len(got), err)
				}
				w, err := Append(file)
				if err != nil {
					t.Fatalf("cut at %d of %d: %v", cut, len(text), err)
				}
				next := w.Next()
				if err := w.Close(); err != nil {
					t.Fatal(err)
				}
				if kept, err := os.ReadFile(file); err != nil || !bytes.Equal(kept, text[:cut]) {
					t.Fatalf("cut at %d: changed before the first entry is written: %v", cut, err)
				}
				writeExport(t, file, log[next-1:]...)
				got, err := readExport(t, file)
				if err != nil {
					t.Fatalf("cut at %d of %d, resumed at %d: %v", cut, len(text), next, err)
				}
				checkEntries(t, got, log)
			}
		})
	}
}

// A long export is compressed as a series of independent members, so only a few entries are lost if
// the last member is partially written.
func TestTornMemberLosesOnlyRecentEntries(t *testing.T) {
	log := newTestLog("L", 40, smallMemberBytes/16)
	for _, name := range exportFileNames[1:] {
		file := filepath.Join(t.TempDir(), name)
		writeExport(t, file, log...)
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(file, info.Size()-10); err != nil {
			t.Fatal(err)
		}
		w, err := Append(file)
		if err != nil {
			t.Fatal(err)
		}
		if next := w.Next(); next < 20 || next > 40 || w.Last().Seq < next-1 {
			t.Errorf("%s resumes at %d, last entry %d", name, next, w.Last().Seq)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// If an export's hash chain is broken, the reader returns the entries before the break, and then an
// error that reports where the break is.
func TestReaderReportsBrokenHashChain(t *testing.T) {
	log, other := newTestLog("L", 5, 20), newTestLog("M", 5, 20)
	fork := newTestLog("L", 5, 22)
	lines := func(s ...events.Stored) string {
		var b strings.Builder
		for i := range s {
			b.Write(s[i].Body)
			b.WriteByte('\n')
		}
		return b.String()
	}
	all := lines(log...)
	for name, c := range map[string]struct {
		text     string
		good     int
		wantText string
	}{
		"reordered":       {lines(log[0], log[2], log[1]), 1, "entry 2"},
		"twice":           {lines(log[0], log[1], log[1]), 2, "entry 3"},
		"gap":             {lines(log[0], log[1], log[3]), 2, "entry 3"},
		"another ledger":  {lines(log[0], other[1]), 1, "another ledger"},
		"a fork":          {lines(log[0], fork[1]), 1, "chain"},
		"altered":         {strings.Replace(all, `"t2"`, `"x2"`, 1), 3, "entry 4"},
		"not canonical":   {strings.Replace(all, `"t2"`, ` "t2"`, 1), 2, "entry 3"},
		"nonsense":        {lines(log[0]) + "nonsense\n", 1, "entry 2"},
		"byte-order mark": {"\ufeff" + all, 0, "this copy of the export was re-encoded with a byte-order mark"},
		"UTF-16":          {"\xff\xfe{\x00\"\x00\n\x00", 0, "this copy of the export was converted to UTF-16"},
		"an empty line":   {lines(log[0]) + "\n" + lines(log[1]), 1, "entry 2"},
		"cut":             {all[:len(all)-9], 4, "entry 5: cannot be read: the last line is truncated"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "log")
			if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := readExport(t, file)
			if len(got) != c.good || !errors.Is(err, eventlog.ErrUntrusted) || !strings.Contains(err.Error(), c.wantText) {
				t.Errorf("%d entries, %v", len(got), err)
			}
		})
	}
	part := filepath.Join(t.TempDir(), "part")
	if err := os.WriteFile(part, []byte(strings.TrimSuffix(lines(log[2:]...), "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := readExport(t, part); err != nil || len(got) != 3 {
		t.Errorf("a part without its last newline: %d entries, %v", len(got), err)
	}
}

// Append rejects a file that is not an export, and a file that another writer has open.
func TestAppendRejectsInvalidOrLockedFiles(t *testing.T) {
	dir := t.TempDir()
	log := newTestLog("L", 2, 10)
	var member bytes.Buffer
	z := gzip.NewWriter(&member)
	_, _ = z.Write(log[0].Body[:40]) // a complete gzip member that contains a truncated entry
	_ = z.Close()
	for name, text := range map[string]string{"notes.txt": "dear diary\n", "log.gz": string(log[0].Body) + "\n", "log": string(log[0].Body) + "\nx\n", "member.gz": member.String()} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Append(file); err == nil {
			t.Errorf("%s was opened for writing", name)
		}
		if kept, err := os.ReadFile(file); err != nil || string(kept) != text {
			t.Errorf("%s was changed: %v", name, err)
		}
	}
	w, err := Append(filepath.Join(dir, "twice"))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	if _, err := Append(filepath.Join(dir, "twice")); err == nil || !strings.Contains(err.Error(), "another process") {
		t.Error(err)
	}
}

// writeBackup writes a stream backup in the NATS server's format, and returns its directory. The
// backup reports `last` as the stream's last sequence number.
func writeBackup(t *testing.T, log []events.Stored, last int, ended bool) string {
	t.Helper()
	return writeBackupWithState(t, fmt.Sprintf(`{"messages":%d,"first_seq":1,"last_seq":%d}`, len(log), last), log, ended)
}

// writeBackupWithState writes a backup with the given stream state.
func writeBackupWithState(t *testing.T, state string, log []events.Stored, ended bool) string {
	t.Helper()
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, backupFile))
	if err != nil {
		t.Fatal(err)
	}
	z := s2.NewWriter(f)
	a := natsarchive.NewWriter(z)
	put := func(name string, seq uint64, header, body []byte) {
		h := natsarchive.Header{Name: name, Sequence: seq, HeaderSize: int64(len(header)), PayloadSize: int64(len(body))}
		if err := errors.Join(a.WriteHeader(&h), onlyError(a.Write(append(header, body...)))); err != nil {
			t.Fatal(err)
		}
	}
	put("state.json", 0, nil, []byte(state))
	put("consumers/dispatch", 0, nil, []byte(`{}`))
	for _, s := range log {
		put(wire.LogSubject, s.Seq, []byte("NATS/1.0\r\nNats-Msg-Id: x\r\n\r\n"), s.Body)
	}
	if ended {
		put("", 0, nil, nil)
	}
	if err := errors.Join(a.Close(), z.Close(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return dir
}

func onlyError(_ int, err error) error { return err }

// A backup is accepted only if it has an end marker and contains as many messages as the server
// reported, so an incomplete backup is never mistaken for a shorter log (invariant R3).
func TestIncompleteBackupIsDetected(t *testing.T) {
	log := newTestLog("L", 5, 50)
	for name, c := range map[string]struct {
		dir      string
		good     int
		wantText string
	}{
		"whole":                {writeBackup(t, log, 5, true), 5, ""},
		"no end marker":        {writeBackup(t, log, 5, false), 5, "entry 6: cannot be read"},
		"missing last entries": {writeBackup(t, log[:3], 5, true), 3, "entry 4: the entry is missing"},
		"oversized state":      {writeBackupWithState(t, `{"last_seq":5,"x":"`+strings.Repeat("x", maxLineBytes)+`"}`, log, true), 0, "entry 1: cannot be read"},
		"gap":                  {writeBackup(t, append(log[:2:2], log[3:]...), 5, true), 2, "entry 3: the entry is missing"},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := OpenBackup(c.dir, NewSegments(""))
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			got, err := readAllEntries(r)
			if len(got) != c.good || (err != nil) != (c.wantText != "") || err != nil && !strings.Contains(err.Error(), c.wantText) {
				t.Errorf("%d entries, %v", len(got), err)
			}
		})
	}
	if _, err := OpenBackup(t.TempDir(), NewSegments("")); !errors.Is(err, eventlog.ErrUnavailable) {
		t.Error(err)
	}
}

// Resuming an export does not read the middle of the file (invariant R5). The test puts garbage
// there, which would either cause an error or get the rest of the file truncated if it were read.
func TestResumeSkipsMiddleOfFile(t *testing.T) {
	log := newTestLog("L", 5, 2000)
	for _, name := range exportFileNames {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), name)
			writeExport(t, file, log[0])
			nonsense := bytes.Repeat([]byte("\n\n\x1f\x8b\x08\x28\xb5\x2f\xfd\n"), 100)
			before := append(readFile(t, file), nonsense...)
			rest := filepath.Join(t.TempDir(), name)
			writeExport(t, rest, log[1:4]...)
			before = append(before, readFile(t, rest)...)
			if err := os.WriteFile(file, before, 0o600); err != nil {
				t.Fatal(err)
			}
			if next := nextExportSeq(t, file); next != 5 {
				t.Fatalf("resumed at entry %d", next)
			}
			writeExport(t, file, log[4])
			if !bytes.HasPrefix(readFile(t, file), before) || nextExportSeq(t, file) != 6 {
				t.Error("existing data changed, or the new entry is missing")
			}
		})
	}
}

// If a partially written member happens to contain a gzip or zstd magic number, those bytes are not
// mistaken for the start of another member. They are discarded along with the rest of the partial
// member (invariant R4).
func TestMagicNumberInTornMemberIsDiscarded(t *testing.T) {
	log := newTestLog("L", 3, 2000)
	for name, magic := range map[string][]byte{exportFileNames[1]: gzipMagic, exportFileNames[2]: zstdMagic} {
		file := filepath.Join(t.TempDir(), name)
		writeExport(t, file, log[0])
		writeExport(t, file, log[1])
		whole := len(readFile(t, file))
		writeExport(t, file, log[2])
		torn := append(readFile(t, file)[:whole+20], bytes.Repeat(append(slices.Clone(magic), 0, 0, 0, 0, 0, 0, 0, 1), 3)...)
		if err := os.WriteFile(file, torn, 0o600); err != nil {
			t.Fatal(err)
		}
		writeExport(t, file, log[nextExportSeq(t, file)-1:]...)
		got, err := readExport(t, file)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		checkEntries(t, got, log)
	}
}

// Although the members of an export are compressed concurrently, they are written to the file in
// log order (invariant R1).
func TestCompressedMembersAreWrittenInOrder(t *testing.T) {
	log := newTestLog("L", 100, smallMemberBytes/8)
	for _, name := range exportFileNames[1:] {
		file := filepath.Join(t.TempDir(), name)
		writeExport(t, file, log...)
		got, err := readExport(t, file)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		checkEntries(t, got, log)
	}
}

func TestLastIndexAcrossChunks(t *testing.T) {
	const size, chunk = 200_000, 64 << 10
	for _, want := range []int{-1, 0, size - chunk - 4, size - chunk - 3, size - chunk - 1, size - chunk, size - 4} {
		text := make([]byte, size)
		if want >= 0 {
			copy(text[want:], zstdMagic)
		}
		if got, err := lastIndex(bytes.NewReader(text), size, zstdMagic); got != int64(want) || err != nil {
			t.Errorf("%d, %v; want %d", got, err, want)
		}
	}
}

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// nextExportSeq returns the sequence number of the next entry to be appended to an export.
func nextExportSeq(t *testing.T, file string) uint64 {
	t.Helper()
	w, err := Append(file)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	return w.Next()
}

// failOnceWriter simulates a disk that is temporarily full. The first write fails, and later writes
// succeed.
type failOnceWriter struct {
	io.Writer
	failed bool
}

func (f *failOnceWriter) Write(p []byte) (int, error) {
	if f.failed {
		return f.Writer.Write(p)
	}
	f.failed = true
	n, _ := f.Writer.Write(p[:len(p)/2])
	return n, syscall.ENOSPC
}

// If writing a member fails because the disk is full, the writer writes nothing further, and the
// next export resumes from the point before the failed member (invariant R4).
func TestExportResumesAfterDiskFull(t *testing.T) {
	log := newTestLog("L", 40, smallMemberBytes/8)
	for _, name := range exportFileNames {
		file := filepath.Join(t.TempDir(), name)
		writeExport(t, file, log[0])
		w, err := Append(file)
		if err == nil {
			err = w.prepareForFirstWrite()
		}
		if err != nil {
			t.Fatal(err)
		}
		w.memberBytes = smallMemberBytes
		w.out.Reset(&failOnceWriter{Writer: w.file})
		for _, s := range log[1:] {
			_, _ = w.Write(s.Body) // the error is checked below, when Close returns it again
		}
		if err := w.Close(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("%s: %v", name, err)
		}
		writeExport(t, file, log[nextExportSeq(t, file)-1:]...)
		got, err := readExport(t, file)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		checkEntries(t, got, log)
	}
}
