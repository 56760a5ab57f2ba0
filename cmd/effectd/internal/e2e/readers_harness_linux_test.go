package e2e

import (
	"encoding/json/v2"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// A readLedger is a ledger that is driven only through a binary, which EFFECTD_TEST_BINARY can name. It
// keeps its address and its directory through restarts and restores.
type readLedger struct {
	t            *testing.T
	dir, port    string
	env          []string
	isExternal   bool
	flags        string // that name an external server
	node, server *backgroundCmd
	steps        int
}

const asLedger = "nats --nkey effectd-data/keys/ledger.nk --inbox-prefix _INBOX._.ledger "

func readMirrorRecipe(t *testing.T, language string) []string {
	t.Helper()
	_, recipe, _ := strings.Cut(readDocPage(t, "nats-servers.md"), "## Mirror the feed\n")
	recipe, _, _ = strings.Cut(recipe, "\n## ")
	return extractCodeBlocks(recipe, language)
}

func startReadLedger(t *testing.T, isExternal bool) *readLedger {
	t.Helper()
	l := &readLedger{t: t, dir: newPlainLedger(t, t.TempDir()).dir, port: fmt.Sprint(porttest.Free(t)), isExternal: isExternal}
	binary := os.Getenv("EFFECTD_TEST_BINARY")
	if binary == "" {
		binary = testkit.Effectd(t)
	}
	url := "nats://127.0.0.1:" + l.port
	l.env = []string{"PATH=" + filepath.Join(l.dir, "bin") + ":" + os.Getenv("PATH"), "HOME=" + l.dir, "LC_ALL=C", "NATS_URL=" + url, "NATS_TIMEOUT=60s",
		"EFFECTD_ROOT_KEY_FILE=" + writeFileInDir(t, l.dir, "root.key", testRootKey)}
	l.mustRun(l.dir, fmt.Sprintf("mkdir bin store; ln -s %q bin/effectd; ln -s %q bin/nats", binary, requireNATSCLI(t)))
	if isExternal {
		l.flags = " --nats " + url + " --nkey effectd-data/keys/ledger.nk"
		l.writeServerConfig()
		l.mustRun(l.dir, "effectd nats-config --accounts-only --account PAYMENTS > effectd-accounts.conf; : > audit.conf")
		writeFileInDir(t, l.dir, "effectd-data/effectd.yaml", singleReplicaConfig)
		l.startServer()
		l.mustRun(l.dir, "effectd init --example --nats "+url)
		l.server.signalAndWait(t, syscall.SIGTERM)
	} else {
		l.mustRun(l.dir, "effectd init --example")
	}
	editFile(t, filepath.Join(l.dir, "effectd-data/effectd.yaml"), func(text string) string {
		return text + "\nfeed_bytes: 1MiB\nbackup_every: 1s\nbackup: " + filepath.Join(l.dir, "backup") + "\n"
	})
	// The notes' texts have to fill the feed.
	editFile(t, filepath.Join(l.dir, "effectd-data/operations/note.yaml"), strings.NewReplacer("payload: protected", "payload: plain").Replace)
	l.mustRun(l.dir, "effectd user add tool --role auditor; cp -a effectd-data/keys keys")
	if isExternal {
		l.mustRun(l.dir, readMirrorRecipe(t, "bash")[0]+"mv mirror.conf audit.conf")
	}
	l.startServer()
	l.startNode()
	l.mustRun(l.dir, "effectd task open press --budget notes=500 --holder main/producer --expires 24h")
	return l
}

// writeServerConfig writes a server's configuration, and the manual's account for the mirror.
func (l *readLedger) writeServerConfig() {
	t := l.t
	configs := readMirrorRecipe(t, "conf")
	account := configs[1]
	for _, name := range []string{"ADMINISTRATOR_KEY", "READER_KEY"} {
		key := mustGet(nkeys.CreateUser())(t)
		writeFileInDir(t, l.dir, name, string(mustGet(key.Seed())(t)))
		account = strings.Replace(account, name, mustGet(key.PublicKey())(t), 1)
	}
	writeFileInDir(t, l.dir, "feed-exports.conf", configs[0])
	writeFileInDir(t, l.dir, "mirror.conf", account)
	writeFileInDir(t, l.dir, "server.conf", "max_payload: 2MB\njetstream { store_dir: store, sync_interval: always }\n"+
		"accounts {\ninclude audit.conf\ninclude effectd-accounts.conf\n}\n"+longAuthTimeoutConfig)
}

func (l *readLedger) command(dir, script string) *exec.Cmd {
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = dir, l.env, &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

func (l *readLedger) mustRun(dir, script string) string {
	l.t.Helper()
	return mustOutput(l.t, l.command(dir, script))
}

func (l *readLedger) startServer() {
	l.t.Helper()
	if l.isExternal {
		script := fmt.Sprintf("exec %q -c server.conf -a 127.0.0.1 -p %s 2>&1", requireNATSServer(l.t), l.port)
		l.server = startAndWaitForOutput(l.t, l.command(l.dir, script), "Listening for client connections")
	}
}

func (l *readLedger) startNode() {
	l.t.Helper()
	where := l.flags
	if !l.isExternal {
		where = " --listen 127.0.0.1:" + l.port
	}
	l.node = startChildProcess(l.t, l.command(l.dir, "exec effectd serve --console 127.0.0.1:0 --json"+where))
	l.awaitFeed()
}

func (l *readLedger) awaitFeed() {
	l.t.Helper()
	eventually(l.t, "the node writes, and the feed has every event", func() bool {
		var s wire.Status
		out, _ := l.command(l.dir, "effectd ledger status --json").Output()
		return json.Unmarshal(out, &s) == nil && s.Trusted && s.Dispatching && s.Feed.Last > 0 && s.Feed.Behind == 0 && s.Feed.Reason == ""
	})
}

// stop stops the node with a signal, and then an external server.
func (l *readLedger) stop(sig syscall.Signal) {
	l.t.Helper()
	l.node.signalAndWait(l.t, sig)
	if l.isExternal {
		l.server.signalAndWait(l.t, syscall.SIGTERM)
	}
}

// restart runs a script between a stop and a start.
func (l *readLedger) restart(sig syscall.Signal, script string) {
	l.t.Helper()
	eventually(l.t, "the backup has the task", func() bool {
		return l.command(l.dir, "grep -qs task-opened backup/log.jsonl && effectd verify --from backup").Run() == nil
	})
	l.stop(sig)
	l.mustRun(l.dir, script)
	l.startServer()
	l.startNode()
}

// loseFeed deletes the feed's stream. On an external server, the readers stay connected.
func (l *readLedger) loseFeed() {
	l.t.Helper()
	if !l.isExternal {
		l.restart(syscall.SIGTERM, "rm -r effectd-data/nats/jetstream/*/streams/EFFECT_FEED")
		return
	}
	l.mustRun(l.dir, asLedger+"stream rm EFFECT_FEED --force")
	l.awaitFeed()
}

// restoreBackup loses the ledger, but not the mirror, and restores backup.saved. An external server keeps
// running, so its readers can tell only by the epoch.
func (l *readLedger) restoreBackup() {
	l.t.Helper()
	l.node.signalAndWait(l.t, syscall.SIGTERM)
	if l.isExternal {
		l.mustRun(l.dir, "for stream in $("+asLedger+"stream ls --names); do "+asLedger+"stream rm $stream --force; done")
	}
	l.mustRun(l.dir, "rm -r effectd-data backup; mv backup.saved backup")
	server, _, _ := strings.Cut(l.flags, " --nkey")
	steps := l.mustRun(l.dir, "effectd recover --from backup --accept-loss"+server+`
		cp keys/{operator,producer,auditor,tool}.nk effectd-data/keys; mkdir -p effectd-data/notes`)
	review := l.mustRun(l.dir, "effectd ledger confirm-place --show"+l.flags)
	if out := l.confirmLoss(); !strings.Contains(out, "log's readers") {
		l.t.Errorf("confirm-place printed %q, want a step for the readers", out)
	}
	for command, out := range map[string]string{"recover": steps, "confirm-place --show": review} {
		if text := strings.Join(strings.Fields(out), " "); !regexp.MustCompile(`readers.*mirror.*cursor.*timestamps are new`).MatchString(text) {
			l.t.Errorf("%s printed %q, want a step for the readers", command, text)
		}
	}
}

// restoreCopy puts back the files in the directory "copy".
func (l *readLedger) restoreCopy() {
	l.t.Helper()
	l.stop(syscall.SIGTERM)
	l.mustRun(l.dir, "rm -r effectd-data backup store; mv copy/* .")
	l.startServer()
	l.confirmLoss()
}

func (l *readLedger) confirmLoss() string {
	l.t.Helper()
	out := l.mustRun(l.dir, "effectd ledger confirm-place --take-backup --allow note"+l.flags)
	l.startNode()
	return out
}

// pay writes n notes of a size.
func (l *readLedger) pay(n, size int) {
	l.t.Helper()
	for range n {
		l.steps++
		l.mustRun(l.dir, fmt.Sprintf(`effectd submit -t press -o note --run-id r --step %d --wait terminal --timeout 60s '{"name": "%[1]d", "text": %q}'`,
			l.steps, strings.Repeat("x", size)))
	}
	l.awaitFeed()
}

// payBeyond makes the log longer than a number of events.
func (l *readLedger) payBeyond(events int) {
	l.t.Helper()
	for len(l.loggedIDs()) <= events {
		l.pay(3, 1)
	}
}

func (l *readLedger) loggedIDs() []string {
	l.t.Helper()
	return strings.Fields(l.mustRun(l.dir, "effectd export | jq -r '.events[].id'"))
}

// epoch reads the feed's epoch as an auditor.
func (l *readLedger) epoch() string {
	l.t.Helper()
	return strings.TrimSpace(l.mustRun(l.dir, asAuditor("auditor")+"stream info EFFECT_FEED --json | jq -er .config.metadata.effectd_epoch"))
}

func (l *readLedger) wantNewEpoch(before, cause string) {
	l.t.Helper()
	if got := l.epoch(); got == before {
		l.t.Errorf("epoch after %s = %q, want a new one", cause, got)
	}
}
