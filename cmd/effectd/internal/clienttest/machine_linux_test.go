//go:build system || soak

package clienttest

import (
	"bytes"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// waitTimeout detects hangs. It does not measure speed.
const waitTimeout = 3 * time.Minute

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// findInstalled never takes a program from the PATH, where it could be the developer's own.
func findInstalled(t *testing.T, pattern string) string {
	found, _ := filepath.Glob("../../../../bin/" + pattern)
	if len(found) == 0 {
		t.Skipf("%s is not installed: run .ci/tools --thorough", pattern)
	}
	path, err := filepath.Abs(found[0])
	check(t, err)
	return path
}

const (
	nodePattern = "node22/bin/node"
	clientsDir  = "clients/node_modules/"
)

// A machine is a user's home with one client. Its browser appends each link to the file "opened".
type machine struct {
	t      *testing.T
	client client
	model  model
	home   string
	env    []string
}

func newMachine(t *testing.T, c client, effectd string) *machine {
	m := &machine{t: t, client: c, model: model{c.dialect, make(chan turn)}, home: t.TempDir()}
	web := httptest.NewServer(m.model)
	t.Cleanup(web.Close)
	m.env = append(strings.Fields(strings.ReplaceAll(c.variables, "MODEL_URL", web.URL)),
		"HOME="+m.home, "TMPDIR="+t.TempDir(), "PATH="+m.path("bin")+":/usr/bin:/bin", "XDG_STATE_HOME="+m.path("state"), "DISPLAY=:test",
		"LANG=C.UTF-8", "DO_NOT_TRACK=1", "AWS_EC2_METADATA_DISABLED=true", "METADATA_SERVER_DETECTION=none")
	check(t, os.Mkdir(m.path("project"), 0o700))
	m.write("bin/xdg-open", "#!/bin/sh\necho \"$DISPLAY $1\" >>\"$HOME/opened\"\n")
	for name, path := range map[string]string{"effectd": effectd, "node": findInstalled(t, nodePattern), c.name: findInstalled(t, clientsDir+c.program)} {
		check(t, os.Symlink(path, m.path("bin/"+name)))
	}
	if c.settingsFile != "" {
		m.write(c.settingsFile, strings.ReplaceAll(c.settings, "MODEL_URL", web.URL))
	}
	t.Cleanup(func() {
		for _, data := range []string{"state/effectd", ".local/state/effectd"} {
			m.command("effectd", "stop", "--data", m.path(data)).Run()
		}
	})
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.home, name) }

// read returns "" for a missing file.
func (m *machine) read(name string) string {
	text, _ := os.ReadFile(m.path(name))
	return string(text)
}

func (m *machine) write(name, text string) {
	check(m.t, os.MkdirAll(filepath.Dir(m.path(name)), 0o700))
	check(m.t, os.WriteFile(m.path(name), []byte(text), 0o700))
}

func (m *machine) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(m.path("bin/"+program), args...)
	cmd.Dir, cmd.Env = m.path("project"), m.env
	return cmd
}

func (m *machine) run(program string, args ...string) string {
	m.t.Helper()
	var stderr bytes.Buffer
	cmd := m.command(program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		m.t.Fatalf("%s %q: %v\n%s%s", program, args, err, out, &stderr)
	}
	return string(out)
}
