package client

import (
	"errors"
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
