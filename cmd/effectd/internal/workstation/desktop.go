package workstation

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/effectd/effectd/events/base/atomicfile"
)

const (
	desktopName = "desktop"
	// openWait limits the wait for the failure of a browser's start.
	openWait = time.Second
)

// desktopVariables lead xdg-open to the user's screen and browser.
var desktopVariables = []string{"DISPLAY", "WAYLAND_DISPLAY", "XAUTHORITY", "DBUS_SESSION_BUS_ADDRESS", "BROWSER", "KDE_SESSION_VERSION",
	"XDG_RUNTIME_DIR", "XDG_CURRENT_DESKTOP", "XDG_SESSION_TYPE", "XDG_CONFIG_HOME", "XDG_CONFIG_DIRS", "XDG_DATA_HOME", "XDG_DATA_DIRS"}

func (env Env) hasAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return env(name) != "" })
}

func (env Env) hasDisplay() bool { return env.hasAny("DISPLAY", "WAYLAND_DISPLAY") }

// RecordDesktop records this process's desktop in a data directory. It leaves out a display that
// SSH forwards, whose number can later belong to another user.
func (env Env) RecordDesktop(dir string) error {
	if !env.hasDisplay() || env.hasAny("SSH_CONNECTION") {
		return nil
	}
	var lines []string
	for _, name := range desktopVariables {
		if value := env(name); value != "" {
			lines = append(lines, name+"="+value)
		}
	}
	if slices.Equal(lines, readDesktop(dir)) {
		return nil
	}
	return atomicfile.Write(filepath.Join(dir, desktopName), []byte(strings.Join(lines, "\n")+"\n"), 0o600)
}

func readDesktop(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, desktopName)) // without it, there is no desktop
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		name, _, _ := strings.Cut(line, "=")
		return !slices.Contains(desktopVariables, name)
	})
}

// A Browser opens links. The zero value stands for a machine without a desktop.
type Browser struct {
	opener    string
	variables []string // in addition to those of this process
}

// Browser returns the browser of this process's desktop.
func (env Env) Browser() Browser {
	switch {
	case runtime.GOOS == "darwin":
		return Browser{opener: "open"}
	case env.hasDisplay():
		return Browser{opener: "xdg-open"}
	}
	return Browser{}
}

// BrowserFor is like [Env.Browser], but uses the desktop that is recorded in a data directory if
// the variables of the user's session have been removed.
//
// Only the browser gets the recorded variables, and not the guard's server.
func (env Env) BrowserFor(dir string) Browser {
	own, recorded := env.Browser(), readDesktop(dir)
	if own.opener != "" || len(recorded) == 0 || env.hasAny("SSH_CONNECTION", "XDG_SESSION_TYPE", "XDG_RUNTIME_DIR", "XDG_STATE_HOME") {
		return own
	}
	return Browser{opener: "xdg-open", variables: recorded}
}

// Open reports whether the browser seems to show the link.
func (b Browser) Open(link string) bool {
	// An opener may run for as long as its browser. Ending the shell in between takes both out of
	// the descendants of an MCP client, which may kill those.
	shell := exec.Command("/bin/sh", "-c", `"$0" "$1" & wait $!`, b.opener, link)
	shell.Env, shell.SysProcAttr = append(Environ(), b.variables...), &syscall.SysProcAttr{Setsid: true}
	if b.opener == "" || shell.Start() != nil {
		return false
	}
	timer := time.AfterFunc(openWait, func() { _ = shell.Process.Kill() })
	err := shell.Wait()
	return !timer.Stop() || err == nil
}
