package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// mountFullDisk returns a directory in which files can be created, but not written.
func mountFullDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "nr_blocks=1"); err != nil {
		t.Skip("this test mounts a small disk: ", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
	writeFileInDir(t, dir, "filler", "x")
	return dir
}

// An external server whose disk is full at the start of a block skips an entry's number (specification
// section 18). The hints lead to the manual's repair, which keeps every entry, and loses no queued
// request without a denial.
func TestRepairHole(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	requireNATSCLI(t)
	disk := mountFullDisk(t)
	dir, notes, port := t.TempDir(), t.TempDir(), strconv.Itoa(porttest.Free(t))
	data, store, url := filepath.Join(dir, "effectd-data"), filepath.Join(dir, "streams"), "nats://127.0.0.1:"+port
	external := []string{"--nats", url, "--nkey", filepath.Join(data, "keys", "ledger.nk")}
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", data)...) }
	request := func(operation, step, payload string, command ...string) cmdResult {
		t.Helper()
		return do(append(command, "-t", "shop", "-o", operation, "--run-id", "r", "--step", step, payload)...)
	}

	do("init", "--nats", url).want(t, 1)
	writeFileInDir(t, data, "effectd.yaml", singleReplicaConfig)
	config := writeTempFile(t, "server.conf", do("nats-config", "--store", store).want(t, 0).out+longAuthTimeoutConfig)
	startServer := func() *backgroundCmd {
		cmd := exec.Command("sh", "-c", `exec "$0" "$@" 2>&1`, requireNATSServer(t), "-c", config, "-a", "127.0.0.1", "-p", port)
		return startAndWaitForOutput(t, cmd, "Server is ready")
	}
	server := startServer()
	do("init", "--nats", url).want(t, 0)
	service := setUpChargeService(t, data)
	protected := strings.ReplaceAll(secretNoteContract, "ROOT", notes)
	writeFileInDir(t, data, "operations/hush.yaml", protected)
	writeFileInDir(t, data, "operations/bulk.yaml", strings.NewReplacer("name: hush", "name: bulk", "payload: protected", "payload: plain").Replace(protected))
	serve(t, data, external...)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	const charge = `{"account":"alice","amount":10}`
	request("charge", "paid", charge, "submit", "--wait", "terminal").want(t, 0)
	request("hush", "prepared", `{"name":"prepared","text":"kept"}`, "prepare").want(t, 0)

	// Only this block is on the full disk. The server removes the link as an empty block when it restarts.
	if err := os.Symlink(filepath.Join(disk, "block"), filepath.Join(store, "jetstream/EFFECTD/streams", wire.LogStream, "msgs/2.blk")); err != nil {
		t.Fatal(err)
	}
	const bulkRequests = 160 // more than a block of 8 MiB
	for n := range bulkRequests {
		payload := fmt.Sprintf(`{"name":"bulk-%d","text":%q}`, n, strings.Repeat("x", 60_000))
		request("bulk", fmt.Sprint("bulk-", n), payload, "submit", "--queue").want(t, 0)
	}
	awaitCause(t, data, wire.CauseDamaged)
	server.signalAndWait(t, syscall.SIGTERM)
	server = startServer()
	if r := do("doctor").want(t, 4); !strings.Contains(r.out, `first back up the streams`) || !strings.Contains(r.out, `"Repairing a damaged log"`) {
		t.Errorf("doctor printed %q, want the backup as the first step, and the manual's section", r.out)
	}
	request("charge", "queued", charge, "submit", "--queue").want(t, 0)

	_, page, _ := strings.Cut(strings.ReplaceAll(readDocPage(t, "nats-servers.md"), "4222", port), "## Stream backups\n")
	blocks := parseShellBlocks(page)
	key, _, _ := strings.Cut(blocks[0].text, "\n")
	runBlock := func(i int) {
		t.Helper()
		mark, isOwn := strings.CutPrefix(blocks[i].mark, "skip TestRepairHole runs it")
		if !isOwn {
			t.Fatalf("block %d is marked %q, want it marked for this test", i, blocks[i].mark)
		}
		docShellBlock{mark: strings.TrimPrefix(mark, ": "), text: "export NATS_URL=" + url + "\n" + key + "\n" + blocks[i].text}.run(t, dir)
	}
	runBlock(0)
	runBlock(1)
	backup := filepath.Join(dir, "backup", wire.LogStream)
	converted := do("export", "--backup", backup).want(t, 4)
	converted.wantStderr(t, fmt.Sprintf("the output ends with entry %d;", strings.Count(converted.out, "\n")))
	server.signalAndWait(t, syscall.SIGTERM)
	if err := os.Rename(store, store+".damaged"); err != nil {
		t.Fatal(err)
	}
	startServer()
	do(append([]string{"recover", "--backup", backup}, external...)...).want(t, 4).wantStderr(t, "nothing was changed", "export --backup")
	runBlock(2)

	awaitLeader(t, "--data", data)
	eventually(t, "the queued request is paid", func() bool { n, _ := service.Charges(); return n == 2 })
	request("charge", "paid", charge, "submit", "--wait", "terminal").want(t, 0)
	// A recovery denies the requests that were queued before the log's last entry.
	eventually(t, "every bulk request has an effect or a denial", func() bool {
		var listed string
		for _, command := range []string{"list", "denials"} {
			listed += do(command, "--json", "--operation", "bulk", "--all").want(t, 0).out
		}
		steps := regexp.MustCompile(`"causal_id":"bulk-\d+"`).FindAllString(listed, -1)
		slices.Sort(steps)
		return len(slices.Compact(steps)) == bulkRequests
	})
	do("admit", "--run-id", "r", "--step", "prepared").want(t, 0)
	do("get", "--run-id", "r", "--step", "prepared", "--wait", "terminal").want(t, 0)
	if text, err := os.ReadFile(filepath.Join(notes, "prepared.txt")); string(text) != "kept" {
		t.Errorf("the protected note = %q, %v, want kept", text, err)
	}
	if n, again := service.Charges(); n != 2 || again != 0 {
		t.Errorf("%d charges and %d sent again, want 2 and 0", n, again)
	}
	if log := do("export").want(t, 0).out; !strings.HasPrefix(log, converted.out) {
		t.Error("the restored log does not begin with the entries before the hole")
	}
	do("verify").want(t, 0)
}
