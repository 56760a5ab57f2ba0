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
	t             *testing.T
	dir, url      string
	ports, routes []string // of the external servers, or only the port of the embedded one
	env           []string
	isExternal    bool
	flags         string // that name an external server
	node          *backgroundCmd
	servers       []*backgroundCmd
	steps         int
}

const asLedger = "nats --nkey effectd-data/keys/ledger.nk --inbox-prefix _INBOX._.ledger "

func readMirrorRecipe(t *testing.T, language string) []string {
	t.Helper()
	_, recipe, _ := strings.Cut(readDocPage(t, "nats-servers.md"), "## Mirror the feed\n")
	recipe, _, _ = strings.Cut(recipe, "\n## ")
	return extractCodeBlocks(recipe, language)
}

// startReadLedger starts a ledger on a number of external servers, or on the embedded one.
func startReadLedger(t *testing.T, servers int) *readLedger {
	t.Helper()
	isExternal := servers > 0
	l := &readLedger{t: t, dir: newPlainLedger(t, t.TempDir()).dir, isExternal: isExternal}
	var urls []string
	for i := range max(servers, 1) {
		l.ports, l.routes = append(l.ports, fmt.Sprint(porttest.Free(t))), append(l.routes, fmt.Sprint("nats://127.0.0.1:", porttest.Free(t)))
		urls = append(urls, "nats://127.0.0.1:"+l.ports[i])
	}
	binary := os.Getenv("EFFECTD_TEST_BINARY")
	if binary == "" {
		binary = testkit.Effectd(t)
	}
	l.url = strings.Join(urls, ",")
	url := l.url
	l.env = []string{"PATH=" + filepath.Join(l.dir, "bin") + ":" + os.Getenv("PATH"), "HOME=" + l.dir, "LC_ALL=C", "NATS_URL=" + url, "NATS_TIMEOUT=60s",
		"EFFECTD_ROOT_KEY_FILE=" + writeFileInDir(t, l.dir, "root.key", testRootKey)}
	l.mustRun(l.dir, fmt.Sprintf("mkdir bin store; ln -s %q bin/effectd; ln -s %q bin/nats", binary, requireNATSCLI(t)))
	if isExternal {
		l.flags = " --nats " + url + " --nkey effectd-data/keys/ledger.nk"
		l.writeServerConfig()
		l.mustRun(l.dir, "effectd nats-config --accounts-only --account PAYMENTS > effectd-accounts.conf; : > audit.conf")
		if servers == 1 {
			writeFileInDir(t, l.dir, "effectd-data/effectd.yaml", singleReplicaConfig)
		}
		l.startServers()
		eventually(t, "init succeeds, once the servers have formed a cluster", func() bool {
			return l.command(l.dir, "effectd init --example --nats "+url).Run() == nil
		})
		l.stopServers()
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
	l.startServers()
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
	writeFileInDir(t, l.dir, "server.conf", "max_payload: 2MB\njetstream { store_dir: $STORE, sync_interval: always }\n"+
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

func (l *readLedger) startServers() {
	l.t.Helper()
	if !l.isExternal {
		return
	}
	for i, port := range l.ports {
		script := fmt.Sprintf("STORE=store/s%d exec %q -c server.conf -a 127.0.0.1 -p %s 2>&1", i, requireNATSServer(l.t), port)
		if len(l.ports) > 1 {
			script += fmt.Sprintf(" --name s%d --cluster_name readers --cluster %s --routes %s", i, l.routes[i], strings.Join(l.routes, ","))
		}
		l.servers = append(l.servers, startAndWaitForOutput(l.t, l.command(l.dir, script), "Listening for client connections"))
	}
}

func (l *readLedger) stopServers() {
	l.t.Helper()
	for _, server := range l.servers {
		server.signalAndWait(l.t, syscall.SIGTERM)
	}
	l.servers = nil
}

func (l *readLedger) startNode() {
	l.t.Helper()
	where := l.flags
	if !l.isExternal {
		where = " --listen 127.0.0.1:" + l.ports[0]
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

// stop stops the node with a signal, and then any external servers.
func (l *readLedger) stop(sig syscall.Signal) {
	l.t.Helper()
	l.node.signalAndWait(l.t, sig)
	l.stopServers()
}

func (l *readLedger) awaitBackup() {
	l.t.Helper()
	eventually(l.t, "the backup has the task", func() bool {
		return l.command(l.dir, "grep -qs task-opened backup/log.jsonl && effectd verify --from backup").Run() == nil
	})
}

// restart runs a script between a stop and a start.
func (l *readLedger) restart(sig syscall.Signal, script string) {
	l.t.Helper()
	l.awaitBackup()
	l.stop(sig)
	l.mustRun(l.dir, script)
	l.startServers()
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

// restoreBackup loses the ledger, but not the mirror, and restores backup.saved. External servers keep
// running, so their readers stay connected.
func (l *readLedger) restoreBackup() {
	l.t.Helper()
	l.node.signalAndWait(l.t, syscall.SIGTERM)
	if l.isExternal {
		l.mustRun(l.dir, "for stream in $("+asLedger+"stream ls --names); do "+asLedger+"stream rm $stream --force; done")
	}
	l.mustRun(l.dir, "rm -r effectd-data backup; cp -a backup.saved backup")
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

// restoreCopy puts back the files in the directory "copy", and loses the mark outside them.
func (l *readLedger) restoreCopy() {
	l.t.Helper()
	l.stop(syscall.SIGTERM)
	l.mustRun(l.dir, "rm -rf effectd-data backup store .local/state/effectd-marks; mv copy/* .")
	l.startServers()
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
