package e2e

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestEnvironmentConfiguresOnlyServe(t *testing.T) {
	t.Parallel()
	dir, backup := filepath.Join(t.TempDir(), "data"), t.TempDir()
	pod := invocation{env: map[string]string{"EFFECTD_BOOTSTRAP": "create", "EFFECTD_BACKUP": backup, "EFFECTD_VERBOSE": "true"}}
	waiting := pod.startInBackground(t, nil, nopWriteCloser{io.Discard}, serveArgs(dir, []string{"--bootstrap"})...)
	eventually(t, "the node explains why it waits", func() bool { return strings.Contains(waiting.errs.String(), "no ledger was found") })
	if code := waiting.signalAndWait(t, syscall.SIGTERM); code != 0 || exists(dir) {
		t.Fatalf("exit code = %d, directory exists: %v; want a clean stop and no directory", code, exists(dir))
	}
	node := pod.serve(t, dir)
	invocation{env: map[string]string{"EFFECTD_NATS": "nats://127.0.0.1:1"}}.run(t, "ledger", "status", "--data", dir).want(t, 0).wantStdout(t, backup)
	effectd(t, "init", "--data", dir).want(t, 0).wantStdout(t, "already exists")
	node.signalAndWait(t, syscall.SIGTERM)
	appendToFile(t, filepath.Join(dir, "effectd.yaml"), "\nbackup_every: 50ms\n")
	node = pod.serve(t, dir)
	eventually(t, "the node has used the backup", func() bool { return exists(filepath.Join(dir, "marks.json")) })
	node.signalAndWait(t, syscall.SIGTERM)

	node = serve(t, dir)
	warns := func() bool {
		return strings.Contains(effectd(t, "ledger", "status", "--data", dir).want(t, 0).out, "forget-mark backup")
	}
	eventually(t, "a warning about the missing variable", warns)
	effectd(t, "ledger", "forget-mark", "backup", "--data", dir).want(t, 0)
	eventually(t, "the warning ends", func() bool { return !warns() })
	stopNode(t, node)

	for variable, words := range map[string]string{"EFFECTD_BOOTSTRAP": "true, false or create", "EFFECTD_NATS": "--nkey", "EFFECTD_BACKUP": "EFFECTD_BACKUP"} {
		invocation{env: map[string]string{variable: "s3://"}}.run(t, serveArgs(dir, nil)...).want(t, 2).wantStderr(t, words)
	}
}

// The nodes of demo, chaos, bench and guard must not use the server or the backup of a real ledger.
func TestChildNodesIgnoreTheVariablesOfServe(t *testing.T) {
	parser, err := root.NewParser(root.RestrictToCommand("serve"))
	if err != nil {
		t.Fatal(err)
	}
	names := []string{"EFFECTD_BACKUP"}
	for _, flag := range slices.Concat(parser.Model.Children[0].Flags, []*kong.Flag{{Value: &kong.Value{Name: "json"}}}) {
		if len(flag.Envs) == 0 {
			names = append(names, cli.ServeVariable(flag))
		}
	}
	for _, name := range names {
		if t.Setenv(name, "x"); slices.Contains(child.Environ(), name+"=x") {
			t.Errorf("a child inherits %s, want it removed", name)
		}
	}
}

// The keys from nats-config are mounted into another data directory.
func TestInitUsesMountedKeys(t *testing.T) {
	t.Parallel()
	prepared, dir := filepath.Join(t.TempDir(), "prepared"), t.TempDir()
	config := effectd(t, "nats-config", "--data", prepared).want(t, 0).wantStderr(t, "new ledger").out
	if again := effectd(t, "nats-config", "--data", prepared).want(t, 0).out; again != config {
		t.Errorf("the second configuration is\n%s\nwant\n%s", again, config)
	}
	if err := os.Symlink(filepath.Join(prepared, "keys"), filepath.Join(dir, "keys")); err != nil {
		t.Fatal(err)
	}
	producer, err := home.PublicKeyOf(filepath.Join(dir, "keys", "producer.nk"))
	if err != nil {
		t.Fatal(err)
	}
	effectd(t, "init", "--data", dir).want(t, 0)
	effectd(t, "keys", "--data", dir).want(t, 0).wantStdout(t, producer)
	serve(t, dir).signalAndWait(t, syscall.SIGTERM)

	other := t.TempDir()
	if err := os.Symlink(filepath.Join(prepared, "keys"), filepath.Join(other, "keys")); err != nil {
		t.Fatal(err)
	}
	effectd(t, "init", "--data", other).want(t, 1).wantStderr(t, "heads.key", "belongs to ledger")
}

// The profile also survives the first load of the files.
func TestBootstrapGivesTheProfileOfInit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isSeparate     bool
		settings, want string
	}{
		"only operations":    {true, "", "service"},
		"another limit":      {true, "permit_ttl: 1h\n", "service"},
		"a named profile":    {true, "limits: {profile: local}\n", "local"},
		"the data directory": {false, "limits: # ours\n    log_bytes: 2GiB\n", "service"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := t.TempDir()
			config := data
			if c.isSeparate {
				config = t.TempDir()
			}
			if err := os.Mkdir(filepath.Join(config, "operations"), 0o700); err != nil {
				t.Fatal(err)
			}
			if c.settings != "" {
				writeFileInDir(t, config, "effectd.yaml", c.settings)
			}
			serve(t, data, "--bootstrap=create", "--config", config)
			effectd(t, "ledger", "status", "--json", "--data", data).want(t, 0).wantStdout(t, `"profile":"`+c.want+`"`)
		})
	}
}

// A new ledger is limited only by disk space, unless it is created with the local profile.
func TestInitProfiles(t *testing.T) {
	t.Parallel()
	limits := func(flags ...string) (records, bytes int64) {
		dir := filepath.Join(t.TempDir(), "data")
		effectd(t, append([]string{"init", "--data", dir}, flags...)...).want(t, 0)
		defer stopNode(t, serve(t, dir))
		l := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir).want(t, 0)).Limits
		return l.EffectRecords, l.LiveBytes
	}
	if records, bytes := limits("--profile", "local"); records != 10_000 || bytes != 64<<20 {
		t.Errorf("local keeps %d records of %d bytes", records, bytes)
	}
	if records, bytes := limits(); records != 0 || bytes != 0 {
		t.Errorf("the default is limited to %d records of %d bytes", records, bytes)
	}
}

// `policy apply` reports changes to the limits and users exactly once, even if the policy is
// unchanged.
func TestPolicyApplyReportsLimitAndUserChanges(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", dir)...).want(t, 0)
	}
	says := func(line string, args ...string) {
		t.Helper()
		if out := do(args...).out; !regexp.MustCompile("(?m)^" + line + "$").MatchString(out) {
			t.Errorf("no line %q:\n%s", line, out)
		}
	}
	do("init", "--profile", "local")
	node := serve(t, dir)
	says("profile +local", "ledger", "status")

	writeFileInDir(t, dir, "effectd.yaml", "limits: {profile: service}\n")
	says("also changed +limits", "policy", "apply")

	h, err := home.Open(dir, "")
	if err == nil {
		_, _, err = h.AddUser(home.NewUser{Principal: "second", Role: events.RoleProducer})
	}
	if err != nil {
		t.Fatal(err)
	}
	if out := do("policy", "apply", "--json").out; !strings.Contains(out, `"changed":false,"known":true,"also_changed":["users"]`) {
		t.Errorf("only a user was added: %s", out)
	}
	if out := do("policy", "apply").out; strings.Contains(out, "also changed") {
		t.Errorf("nothing changed: %s", out)
	}
	says("profile +service", "ledger", "status")

	for _, c := range []struct{ limits, want string }{
		{"{}", "garbage collection is now on"},
		{"{effect_records: 5000}", "garbage collection now starts sooner"},
		{"{effect_records: 6000}", ""},
	} {
		writeFileInDir(t, dir, "effectd.yaml", "limits: "+c.limits+"\n")
		if got := regexp.MustCompile("garbage collection[^,]*").FindString(do("policy", "apply").err); got != c.want {
			t.Errorf("warning for the limits %s = %q, want %q", c.limits, got, c.want)
		}
	}
	do("list", "--csv", "--run-id", "r").wantStderr(t, "omits any that have been collected")
	stopNode(t, node)
	says("collection +on, .*", "policy", "apply")
}
