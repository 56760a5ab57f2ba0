package client

import (
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
)

func TestDiscoveryStaysWithOneLedger(t *testing.T) {
	root := t.TempDir()
	data, below := filepath.Join(root, dataDirName), filepath.Join(root, "app", "jobs")
	if err := errors.Join(os.Mkdir(data, 0o700), os.MkdirAll(below, 0o700)); err != nil {
		t.Fatal(err)
	}
	t.Chdir(below)
	t.Setenv("EFFECTD_URL", "")
	t.Setenv("EFFECTD_DATA", "")
	if _, err := new(discovery).get(); !errors.Is(err, ErrUnreachable) || !strings.Contains(err.Error(), "effectd dev") {
		t.Fatalf("error = %v, want ErrUnreachable that names effectd dev", err)
	}
	publish := func(node nodefile.Info) {
		if err := nodefile.Write(data, node); err != nil {
			t.Fatal(err)
		}
	}
	publish(nodefile.Info{APIURL: "first", LedgerID: "L", PID: os.Getpid()})
	cfg, err := nodeEnvironment{}.resolve()
	if err != nil || cfg.APIURL != "first" || cfg.TokenFile != filepath.Join(data, "token") {
		t.Fatalf("configuration = %+v, %v, want the node and token of %s", cfg, err, data)
	}
	for name, node := range map[string]nodefile.Info{
		"restarted":      {LedgerID: "L", PID: os.Getpid()},
		"killed":         {LedgerID: "L", PID: math.MaxInt32},
		"copied":         {LedgerID: "L", PID: os.Getpid(), Data: root},
		"another ledger": {LedgerID: "M", PID: os.Getpid()},
	} {
		node.APIURL = "second"
		publish(node)
		if url, err := cfg.CurrentAPIURL(); (url == "second") != (name == "restarted") {
			t.Errorf("%s: address = %q, %v, want one only after a restart", name, url, err)
		}
	}
	for api, want := range map[string]string{"http://api": "http://api", "https://proxy": "http://console"} {
		publish(nodefile.Info{APIURL: api, LocalURL: "http://console", LedgerID: "L", PID: os.Getpid()})
		if url, err := cfg.CurrentAPIURL(); url != want {
			t.Errorf("address = %q, %v, want %q", url, err, want)
		}
	}
	if os.Chown(data, os.Getuid()+1, -1) == nil { // only root can give a directory away
		if dir, err := (nodeEnvironment{}).findDataDir(); err == nil {
			t.Errorf("found %s, want an error for another user's directory", dir)
		}
	}
}

// publishLocalNode makes the working directory a project whose node seems to run, and returns its data directory.
func publishLocalNode(t *testing.T) string {
	t.Chdir(t.TempDir())
	for _, name := range []string{"EFFECTD_URL", "EFFECTD_DATA"} {
		t.Setenv(name, "")
	}
	t.Setenv("EFFECTD_TOKEN", "effectd.main.producer."+strings.Repeat("A", 43))
	t.Cleanup(func() { discovered.node = nil })
	err := errors.Join(os.Mkdir(dataDirName, 0o700), nodefile.Write(dataDirName, nodefile.Info{APIURL: "http://node.invalid", PID: os.Getpid()}))
	if err != nil {
		t.Fatal(err)
	}
	return dataDirName
}

func TestDiscoveryKeepsWaitingForANodeThatHasReplied(t *testing.T) {
	data := publishLocalNode(t)
	node, err := discovered.get()
	if err := errors.Join(err, os.Remove(filepath.Join(data, nodefile.Name))); err != nil {
		t.Fatal(err)
	}
	node.isStale.Store(true)
	for _, hasReplied := range []bool{false, true} {
		node.isExpected.Store(hasReplied)
		if got, err := discovered.get(); (got == node) != hasReplied {
			t.Errorf("node = %v, %v, want the stopped node only if it has replied (%v)", got, err, hasReplied)
		}
	}
}

func TestTestIsWarnedOfTheProjectsLedger(t *testing.T) {
	data := publishLocalNode(t)
	for variable, want := range map[string]int{"": 1, data: 0} {
		t.Setenv("EFFECTD_DATA", variable)
		var warnings strings.Builder
		for range 2 {
			if err := (&onceCall{logger: slog.New(slog.NewTextHandler(&warnings, nil))}).discover(); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Count(warnings.String(), "project's own ledger"); got != want {
			t.Errorf("EFFECTD_DATA=%s: warnings = %d, want %d", variable, got, want)
		}
	}
}
