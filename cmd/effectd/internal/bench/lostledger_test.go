package bench

import (
	"bufio"
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	effectsBehind    = 2000 // effects that the backup has, and the archive and the spare lack
	effectsInGap     = 300
	effectsPerPeriod = 50_000 // effects between two runs of the archiver
)

// lostOperations are the operations of a [lostLedger]. Only "pay" has business keys.
var lostOperations = []string{"charge", "refund", "pay"}

// A lostLedger is a ledger of the old binary whose data directory is gone. A restore writes to the
// backup and the archive, so their originals are in kept/, and [lostLedger.reset] copies them.
type lostLedger struct {
	dir    string
	behind int

	Service   string // the address in the operations' files
	SpareEnd  int64  // size of the backup's log at the spare's last run
	BackupEnd int64  // size of the backup's log when the gap began
}

func (l *lostLedger) path(name string) string { return filepath.Join(l.dir, name) }

// openLostLedger writes a ledger of that many effects, unless an earlier run has kept one.
func openLostLedger(b *testing.B, backups string, effects int) *lostLedger {
	dir, err := filepath.Abs(filepath.Join(backups, fmt.Sprint("lost-", effects)))
	stopOn(b, err)
	l := &lostLedger{dir: dir, behind: min(effectsBehind, effects/2)}
	if description, err := os.ReadFile(l.path("ledger.json")); err == nil {
		stopOn(b, json.Unmarshal(description, l))
		return l
	}
	stopOn(b, os.RemoveAll(dir))
	stopOn(b, os.MkdirAll(l.path("kept"), 0o700))
	l.write(b, effects)
	l.SpareEnd, l.BackupEnd = l.findRun(b, "recent"), l.findRun(b, "lost")
	description, err := json.Marshal(l)
	stopOn(b, err)
	stopOn(b, os.WriteFile(l.path("ledger.json"), description, 0o600))
	return l
}

func (l *lostLedger) write(b *testing.B, effects int) {
	service := startKeyService(b, "127.0.0.1:0")
	defer service.Close()
	l.Service = service.Addr
	data := filepath.Join(b.TempDir(), "data")
	defer os.RemoveAll(data)
	l.configure(b, data)
	node, err := child.Serve(b.Context(), *oldProgram, nil, "--data", data, "--listen", "127.0.0.1:0", "--console", "off")
	stopOn(b, err)
	defer node.Kill()
	users := &ledgerPipeline{data: data, ready: node.Ready}
	defer users.close(b.Context())
	stopOn(b, users.openTask(b.Context()))
	for left := effects - l.behind; left > 0; left -= effectsPerPeriod {
		sendInvoices(b, users.producers, fmt.Sprint("archived-", left), min(left, effectsPerPeriod))
		archiveUpToNow(b, users.operator)
	}
	service.takeKeys()
	sendInvoices(b, users.producers, "recent", l.behind)
	sendInvoices(b, users.producers, "lost", effectsInGap)
	stopOn(b, node.Stop(b.Context()))
	for operation, keys := range service.takeKeys() {
		stopOn(b, os.WriteFile(l.path(operation+".txt"), keys, 0o600))
	}
	for _, name := range []string{"backup", "archive"} {
		stopOn(b, os.Rename(l.path(name), l.path("kept/"+name)))
	}
	stopOn(b, os.CopyFS(l.path("keys"), os.DirFS(filepath.Join(data, "keys"))))
}

// unlimitedConfigYAML sets limits that a lost ledger never reaches, whatever the free disk space.
const unlimitedConfigYAML = `limits:
  effect_records: 100000000
  live_bytes: 1024GiB
  log_bytes: 64GiB
  prepared_per_principal: 1000000
  requests_in_flight: 4096
spool_bytes: 1GiB
`

func (l *lostLedger) configure(b *testing.B, data string) {
	runCommand(b, *oldProgram, "init", "--data", data)
	settings := fmt.Sprintf("backup: %q\nbackup_every: 1s\narchive: {dir: %q}\n", l.path("backup"), l.path("archive"))
	stopOn(b, os.WriteFile(filepath.Join(data, "effectd.yaml"), []byte(unlimitedConfigYAML+settings), 0o600))
	for _, name := range lostOperations {
		text := strings.NewReplacer("name: charge", "name: "+name, "127.0.0.1:8099/charges", l.Service+"/"+name).Replace(invoiceContract)
		if name == "pay" {
			text += `unique: {key: "invoice/${payload.invoice}"}` + "\n"
		}
		stopOn(b, os.WriteFile(filepath.Join(data, "operations", name+".yaml"), []byte(text), 0o600))
	}
	runCommand(b, *oldProgram, "archive", "enable", "--data", data)
}

// sendInvoices spreads the effects evenly over the operations. Their run IDs begin with the name.
func sendInvoices(b *testing.B, clients []*client.Client, name string, effects int) {
	var workers errgroup.Group
	for worker := range defaultGrowthInFlight {
		workers.Go(func() error {
			requests := workload{name: name, wait: wire.WaitTerminal, distinct: true}
			for n := 0; n*defaultGrowthInFlight+worker < effects; n++ {
				request := requests.newRequest(worker, n)
				request.Operation = events.OperationName(lostOperations[worker%len(lostOperations)])
				if err := submitPatiently(b.Context(), clients[worker%len(clients)], request); err != nil {
					return err
				}
			}
			return nil
		})
	}
	stopOn(b, workers.Wait())
}

// archiveUpToNow repeats its request, because the archiver follows the feed and the backup.
func archiveUpToNow(b *testing.B, c *client.Client) {
	before, err := c.ArchiveStatus(b.Context())
	stopOn(b, err)
	for deadline := time.Now().Add(time.Hour); wait.For(b.Context(), 100*time.Millisecond); {
		status, err := c.ArchiveRun(b.Context(), wire.ArchiveRunRequest{KeepMS: new(int64)})
		if err == nil && status.Archived >= before.LastSeq {
			return
		}
		if time.Now().After(deadline) {
			b.Fatalf("the archive ends at entry %d, want %d: %v %s", status.Archived, before.LastSeq, err, status.Reason)
		}
	}
}

// findRun returns the offset of the backup's first entry with a run ID that begins with the name.
func (l *lostLedger) findRun(b *testing.B, name string) (offset int64) {
	log, err := os.Open(l.path("kept/backup/log.jsonl"))
	stopOn(b, err)
	defer log.Close()
	for lines := bufio.NewReaderSize(log, 1<<20); ; {
		line, err := lines.ReadBytes('\n')
		stopOn(b, err)
		if bytes.Contains(line, []byte(`"run_id":"`+name)) {
			return offset
		}
		offset += int64(len(line))
	}
}

// reset puts the archive and the backup in place, with a log of that size.
func (l *lostLedger) reset(b *testing.B, logBytes int64) {
	l.removeCopies(b)
	runCommand(b, "cp", "-a", l.path("kept/backup"), l.path("kept/archive"), l.dir)
	stopOn(b, os.Truncate(l.path("backup/log.jsonl"), logBytes))
	runCommand(b, "sync") // or the first command would wait for these writes
}

func (l *lostLedger) removeCopies(b *testing.B) {
	stopOn(b, os.RemoveAll(l.path("backup")))
	stopOn(b, os.RemoveAll(l.path("archive")))
}

func (l *lostLedger) dial(b *testing.B, url string, user events.Principal) *client.Client {
	c, err := client.Dial(url, l.path("keys/"+string(user)+".nk"), home.DefaultTenant, user)
	stopOn(b, err)
	return c
}

// A keyService accepts every request, and records the keys that an operator would export.
type keyService struct {
	http.Server
	mu   sync.Mutex
	keys map[string][]byte // the lines of each operation's file for --already-sent
}

func startKeyService(b *testing.B, address string) *keyService {
	listener, err := net.Listen("tcp", address)
	stopOn(b, err)
	s := &keyService{keys: map[string][]byte{}}
	s.Addr, s.Handler = listener.Addr().String(), s
	go s.Serve(listener)
	return s
}

func (s *keyService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	operation, lines := path.Base(r.URL.Path), r.Header.Get("Idempotency-Key")+"\n"
	if operation == "pay" {
		var payment struct {
			Invoice string `json:"invoice"`
		}
		body, _ := io.ReadAll(r.Body)
		_ = json.Unmarshal(body, &payment)
		lines += "invoice/" + payment.Invoice + "\n"
	}
	s.mu.Lock()
	s.keys[operation] = append(s.keys[operation], lines...)
	s.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(int(cannedResponse.Status))
	_, _ = w.Write(cannedResponse.Body)
}

// takeKeys returns the keys that have arrived since the previous call.
func (s *keyService) takeKeys() map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := s.keys
	s.keys = map[string][]byte{}
	return keys
}
