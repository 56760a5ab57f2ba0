package site

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDefaultMarkDir(t *testing.T) {
	parent := t.TempDir()
	data, link := filepath.Join(parent, "effectd"), filepath.Join(t.TempDir(), "link")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ service, xdg, home, want string }{
		{"/var/lib/effectd:/var/lib/effectd-marks", "/state", "/home/a", "/var/lib/effectd-marks"},
		{"/var/lib/effectd-marks", "", "", "/var/lib/effectd-marks"},
		{"", "/state", "/home/a", "/state/effectd-marks"},
		{"", "relative", "/home/a", "/home/a/.local/state/effectd-marks"},
		{"", "", data, filepath.Join(parent, "effectd-marks")},
		{"", "", link, filepath.Join(parent, "effectd-marks")},
		{"", "", "", ""},
	} {
		env := map[string]string{"STATE_DIRECTORY": c.service, "XDG_STATE_HOME": c.xdg, "HOME": c.home}
		if got := defaultMarkDir(func(name string) string { return env[name] }, data); got != c.want {
			t.Errorf("with %v, the directory = %q, want %q", env, got, c.want)
		}
	}
}
