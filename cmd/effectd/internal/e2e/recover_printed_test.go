package e2e

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// printedCommandPattern matches a command at the end of a line, and captures its arguments.
var printedCommandPattern = regexp.MustCompile(`(?m)(?:: |^ +)effectd (.*)$`)

// The commands that a restore prints work in their order, and the last confirmation repeats the rest.
func TestRestoreCommandsRunAsPrinted(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, owner := startBackedUpLedger(t, singleReplicaConfig), withRootKey(testRootKey)
	paid := submitPayment(t, l.dir, "paid")
	awaitSettledInBackup(t, l.backup, 1)
	stopNode(t, l.node)
	for name, c := range map[string]struct{ hasServer, hasOwnPaths bool }{
		"embedded": {}, "embedded_paths": {hasOwnPaths: true}, "server": {hasServer: true}, "server_paths": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root, store := t.TempDir(), t.TempDir()
			dir, backup := filepath.Join(root, "new"), filepath.Join(root, "backup")
			if err := os.CopyFS(backup, os.DirFS(l.backup)); err != nil {
				t.Fatal(err)
			}
			restore, config := []string{"recover", "--data", dir, "--from", backup, "--accept-loss"}, dir
			if c.hasOwnPaths {
				config = filepath.Join(root, "config")
				restore = append(restore, "--config", config, "--anchor", filepath.Join(root, "anchor"))
			}
			var server *backgroundCmd
			var url string
			if c.hasServer {
				server, url = startNATS(t, effectd(t, "nats-config", "--data", l.dir, "--store", store).want(t, 0).out)
				restore = append(restore, "--nats", url)
			}
			printed := owner.run(t, restore...).want(t, 0).out
			// The cases share the original, so each needs its own backup.
			writeFileInDir(t, config, "effectd.yaml", "backup: "+backup+"\n"+singleReplicaConfig)
			supplyChargeSecret(t, config)
			sent := writeTempFile(t, "sent.txt", string(paid.IdempotencyKey)+"\n")

			var confirmed string
			for _, match := range printedCommandPattern.FindAllStringSubmatch(printed, -1) {
				args := strings.Fields(match[1])
				t.Log("effectd", match[1])
				switch {
				case args[0] == "nats-config":
					file := server.cmd.Args[slices.Index(server.cmd.Args, "-a")-1]
					text := owner.run(t, append(args, "--store", store)...).want(t, 0).out
					writeFileInDir(t, filepath.Dir(file), filepath.Base(file), text+longAuthTimeoutConfig)
					if err := server.cmd.Process.Signal(syscall.SIGHUP); err != nil {
						t.Fatal(err)
					}
					// A reload is asynchronous, and closes the connections that it interrupts.
					eventually(t, "the server accepts the operator's new key", func() bool { return acceptsKey(t, url, filepath.Join(dir, "keys", "operator.nk")) })
				case args[0] == "serve":
					owner.start(t, append(args, "--json")...).wantReady(t)
				case slices.Contains(args, "hush"): // it has never been sent
					confirmed = owner.run(t, args[:len(args)-2]...).want(t, 0).out
				case slices.Contains(args, "FILE"):
					args[len(args)-1] = sent
					confirmed = owner.run(t, args...).want(t, 0).out
				default:
					owner.run(t, args...).want(t, 0)
				}
			}
			_, rest, _ := strings.Cut(printed, "--allow charge")
			if got, want := printedCommandPattern.FindAllString(confirmed, -1), printedCommandPattern.FindAllString(rest, -1); !slices.Equal(got, want) {
				t.Errorf("the last confirmation printed %q, want the restore's remaining commands %q", got, want)
			}
			copyUserKey(t, l.dir, dir, "producer")
			if again := submitPayment(t, dir, "paid"); again.EffectID != paid.EffectID {
				t.Errorf("the repeat gave effect %s, want %s", again.EffectID, paid.EffectID)
			}
			if s := decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir)); !s.Trusted {
				t.Errorf("the ledger is not trusted: %s", s.Reason)
			}
		})
	}
}

func acceptsKey(t *testing.T, url, file string) bool {
	t.Helper()
	key, err := nats.NkeyOptionFromSeed(file)
	if err != nil {
		t.Fatal(err)
	}
	connection, err := nats.Connect(url, key)
	if err == nil {
		connection.Close()
	}
	return err == nil
}

// addFinderFiles adds the files that macOS may create in every directory below the given ones.
func addFinderFiles(t *testing.T, roots ...string) {
	t.Helper()
	for _, root := range roots {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || strings.HasPrefix(d.Name(), ".") {
				return err
			}
			if d.IsDir() {
				return os.WriteFile(filepath.Join(path, ".DS_Store"), []byte("Bud1"), 0o644)
			}
			return os.WriteFile(filepath.Join(filepath.Dir(path), "._"+d.Name()), []byte("Mac OS X"), 0o644)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFinderFilesAreIgnored(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l, owner, verified := startBackedUpLedger(t, ""), withRootKey(testRootKey), t.TempDir()
	submitPayment(t, l.dir, "first")
	effectd(t, "archive", "run", "--keep", "0s", "--data", l.dir).want(t, 0)
	effectd(t, "verify", "--data", l.dir, "--verified", verified).want(t, 0)
	stopNode(t, l.node)
	restored := filepath.Join(t.TempDir(), "restored")
	if err := os.MkdirAll(filepath.Join(restored, "keys"), 0o700); err != nil {
		t.Fatal(err)
	}
	addFinderFiles(t, l.dir, l.backup, l.archive, verified, restored)
	wantSilence := func(r cmdResult) {
		t.Helper()
		if text := r.out + r.err; strings.Contains(text, ".DS_Store") || strings.Contains(text, "/._") {
			t.Errorf("the output names a file of the Finder:\n%s", text)
		}
	}
	wantSilence(effectd(t, "verify", "--data", l.dir, "--verified", verified).want(t, 0))
	node := owner.serve(t, l.dir)
	submitPayment(t, l.dir, "second")
	for _, command := range []string{"doctor", "ledger status", "archive status", "policy apply", "user list"} {
		wantSilence(effectd(t, append(strings.Fields(command), "--data", l.dir)...).want(t, 0))
	}
	stopNode(t, node)
	// The NATS server warns about such files in its own store, and skips them.
	wantSilence(cmdResult{err: regexp.MustCompile(`.*msg="nats server:.*`).ReplaceAllString(node.errs.String(), "")})
	effectd(t, "recover", "--data", restored, "--from", l.backup, "--accept-loss").want(t, 1).wantStderr(t, "is encrypted with the root key")
	wantSilence(owner.run(t, "recover", "--data", restored, "--from", l.backup, "--accept-loss").want(t, 0))
	wantSilence(owner.run(t, "recover", "--data", l.dir, "--export", l.backup).want(t, 0))
	wantAliceCharged(t, l.service, 2)
}
