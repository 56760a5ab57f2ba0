package site

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strings"
)

const (
	// MarksEnv is the default for [Options.Marks].
	MarksEnv = "EFFECTD_MARKS"
	// NoMarks is the value of [Options.Marks] with which a node keeps no outside mark.
	NoMarks = "off"

	markDirName = "effectd-marks"
)

// MarkDir returns the absolute path of the directory for the outside mark. It returns [NoMarks] if the
// mark is turned off, and "" if the environment names no place for it.
func (d *Directory) MarkDir() string {
	dir := cmp.Or(d.Options.Marks, os.Getenv(MarksEnv))
	isTestBinary := flag.Lookup("test.v") != nil // its ledgers are temporary
	switch {
	case dir == NoMarks, dir == "" && isTestBinary:
		return NoMarks
	case dir == "":
		return defaultMarkDir(os.Getenv, d.Home.Dir())
	}
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// defaultMarkDir returns effectd-marks beside the state directory of the service, or else of the user.
func defaultMarkDir(getenv func(string) string, data string) string {
	var dir string
	switch service, _, _ := strings.Cut(getenv("STATE_DIRECTORY"), ":"); {
	case filepath.IsAbs(service):
		dir = filepath.Join(filepath.Dir(service), markDirName)
	case filepath.IsAbs(getenv("XDG_STATE_HOME")):
		dir = filepath.Join(getenv("XDG_STATE_HOME"), markDirName)
	case filepath.IsAbs(getenv("HOME")):
		dir = filepath.Join(getenv("HOME"), ".local", "state", markDirName)
	default:
		return ""
	}
	if abs, err := filepath.Abs(data); err == nil && IsWithin(data, dir) { // the packaged user's home is the data directory
		return filepath.Join(filepath.Dir(abs), markDirName)
	}
	return dir
}

// IsWithin reports whether an absolute path, which need not exist, is dir or is below it. It follows
// symbolic links.
func IsWithin(dir, path string) bool {
	of, err := os.Stat(dir)
	for err == nil {
		if resolved, err := filepath.EvalSymlinks(path); err == nil {
			path = resolved
		}
		if at, err := os.Stat(path); err == nil && os.SameFile(of, at) {
			return true
		}
		if filepath.Dir(path) == path {
			break
		}
		path = filepath.Dir(path)
	}
	return false
}
