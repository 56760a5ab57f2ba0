package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"debug/macho"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// nobodyUID is the unprivileged user that tests switch to if they run as root.
const nobodyUID = 65534

var releaseArtifacts = []string{"effectd", "effectd.deb", "effectd.rpm", "effectd-image.tar"}

// Every release artifact can be built, and works correctly after it has been installed.
func TestReleaseArtifactsBuildAndRun(t *testing.T) {
	tiertest.Soak(t)
	dist, again := newWritableDir(t), newWritableDir(t)
	run(t, withSetting(exec.Command("./build", dist), newHarmlessDatabase(t)))
	wheels, err := fs.Glob(os.DirFS(dist), "*.whl")
	if err != nil || len(wheels) != 3 {
		t.Fatalf("wheels = %v (%v), want one for Linux and two for macOS", wheels, err)
	}
	t.Run("macOS", func(t *testing.T) {
		checkMacWheel(t, dist, "macosx_13_0_arm64", macho.CpuArm64)
		checkMacWheel(t, dist, "macosx_13_0_x86_64", macho.CpuAmd64)
	})
	t.Run("reproducible", func(t *testing.T) {
		if out := run(t, withSetting(exec.Command("./build", again), newUnreachableDatabase(t))); !strings.Contains(out, "build was NOT checked") {
			t.Errorf("a build without the vulnerability database lacks a warning:\n%s", out)
		}
		for _, name := range slices.Concat(releaseArtifacts, wheels) {
			if !bytes.Equal(readFile(t, dist, name), readFile(t, again, name)) {
				t.Errorf("%s differs", name)
			}
		}
	})
	t.Run("deb", func(t *testing.T) {
		root := newWritableDir(t)
		run(t, exec.Command("dpkg-deb", "-x", filepath.Join(dist, "effectd.deb"), root))
		t.Run("unit", func(t *testing.T) { checkSystemdUnit(t, root) })
		t.Run("quick start", func(t *testing.T) { runQuickStart(t, filepath.Join(root, "usr/bin")) })
		page := exec.Command("sh", "-c", "gzip -dc "+filepath.Join(root, "usr/share/man/man1/effectd.1.gz"))
		if out := run(t, page); !strings.Contains(out, ".TH") {
			t.Errorf("no manual page: %s", out)
		}
	})
	t.Run("rpm", func(t *testing.T) {
		list := run(t, exec.Command("rpm", "-qpl", "--scripts", filepath.Join(dist, "effectd.rpm")))
		for _, want := range []string{"/usr/bin/effectd", "/usr/lib/systemd/system/effectd.service", "/usr/share/zsh/site-functions/_effectd", "systemd-sysusers"} {
			if !strings.Contains(list, want) {
				t.Errorf("no %s:\n%s", want, list)
			}
		}
	})
	t.Run("image", func(t *testing.T) { checkImage(t, filepath.Join(dist, "effectd-image.tar")) })
}

// checkMacWheel checks that the wheel with a platform tag has a program for that processor.
func checkMacWheel(t *testing.T, dist, tag string, cpu macho.Cpu) {
	wheel, err := zip.OpenReader(filepath.Join(dist, findOne(t, os.DirFS(dist), "*-"+tag+".whl")))
	if err != nil {
		t.Fatal(err)
	}
	defer wheel.Close()
	content, err := fs.ReadFile(wheel, findOne(t, wheel, "*.data/scripts/effectd"))
	if err != nil {
		t.Fatal(err)
	}
	program, err := macho.NewFile(bytes.NewReader(content))
	if err != nil {
		t.Fatalf("%s: %v, want a program for macOS", tag, err)
	}
	if program.Cpu != cpu {
		t.Errorf("%s: processor = %v, want %v", tag, program.Cpu, cpu)
	}
}

func findOne(t *testing.T, in fs.FS, pattern string) string {
	t.Helper()
	names, err := fs.Glob(in, pattern)
	if err != nil || len(names) != 1 {
		t.Fatalf("%s matches %v (%v), want one file", pattern, names, err)
	}
	return names[0]
}

func TestWheelNamesTheMacOSThatItsProgramRequires(t *testing.T) {
	for major, tag := range map[uint32]string{12: "macosx_12_0_arm64", 13: "macosx_13_0_arm64"} {
		dist := t.TempDir()
		program, _ := binary.Append(nil, binary.LittleEndian, []uint32{
			macho.Magic64, uint32(macho.CpuArm64), 0, uint32(macho.TypeExec), 1, 24, 0, 0,
			loadBuildVersion, 24, 1, major << 16, 26 << 16, 0})
		p := releaseBinary{binary: filepath.Join(dist, "effectd"), os: "darwin", arch: "arm64", version: "1.2.3"}
		if err := os.WriteFile(p.binary, program, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := p.writeWheel("../../../events/client/python", dist); err != nil {
			t.Fatal(err)
		}
		checkMacWheel(t, dist, tag, macho.CpuArm64)
	}
}

// PyPI reads a wheel's members in order, so each header must have the member's size.
func TestWheelCanBeReadAsAStream(t *testing.T) {
	dist := t.TempDir()
	p := releaseBinary{binary: "build", os: "linux", arch: "arm64", version: "1.2.3", created: time.Unix(1_800_000_000, 0).UTC()}
	if err := p.writeWheel("../../../events/client/python", dist); err != nil {
		t.Fatal(err)
	}
	rest := readFile(t, dist, findOne(t, os.DirFS(dist), "effectd-1.2.3-py3-none-*_aarch64.whl"))
	wheel, err := zip.NewReader(bytes.NewReader(rest), int64(len(rest)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := fs.ReadFile(wheel, "effectd-1.2.3.data/scripts/effectd"); !bytes.Equal(got, readFile(t, ".", p.binary)) {
		t.Errorf("the program has %d bytes (%v), want the content of %s", len(got), err, p.binary)
	}
	for _, f := range wheel.File {
		const fixedHeader = 30
		order := binary.LittleEndian
		flags, size := order.Uint16(rest[6:]), order.Uint32(rest[18:])
		if flags&dataDescriptorFlag != 0 || uint64(size) != f.CompressedSize64 {
			t.Fatalf("%s: flags = %#x and size = %d, want no data descriptor and %d", f.Name, flags, size, f.CompressedSize64)
		}
		rest = rest[fixedHeader+int(order.Uint16(rest[26:]))+int(order.Uint16(rest[28:]))+int(size):]
	}
	if !bytes.HasPrefix(rest, []byte("PK\x01\x02")) {
		t.Errorf("the members are followed by %q, want the central directory", rest[:4])
	}
}

// checkSystemdUnit uses systemd-analyze to verify the systemd unit file that is installed under
// root.
func checkSystemdUnit(t *testing.T, root string) {
	units := "usr/lib/systemd/system"
	// Copy the host's systemd units into the root directory, because the service refers to some of
	// them.
	if err := filepath.WalkDir("/"+units, func(path string, d os.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.MkdirAll(filepath.Dir(filepath.Join(root, path)), 0o755)
		}
		if err == nil && filepath.Base(path) != "effectd.service" {
			err = os.WriteFile(filepath.Join(root, path), text, 0o644)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if out := run(t, exec.Command("systemd-analyze", "--root="+root, "--man=no", "verify", "effectd.service")); strings.Contains(out, "effectd.service") {
		t.Error(out)
	}
	// systemd-analyze reports an exposure score from 0 to 10, where 10 means no protection. A score
	// above 2.7 means that the unit has lost some of its hardening. The threshold allows for the
	// absence of `RestrictNamespaces=`, which cannot be combined with `Delegate=`.
	run(t, exec.Command("systemd-analyze", "--root="+root, "--offline=true", "--threshold=27", "--no-pager", "security", "effectd.service"))
}

var shellBlockPattern = regexp.MustCompile("(?m)(?:^<!-- test: ([^>]*) -->\n)?^```sh\n((?s:.*?))^```$")

// runQuickStart runs the commands from the quick start guide as an unprivileged user, with effectd
// on the PATH.
func runQuickStart(t *testing.T, path string) {
	readme := string(readFile(t, "../../../docs/start", "quickstart.md"))
	script := "set -eux\neffectd demo\n"
	for _, m := range shellBlockPattern.FindAllStringSubmatch(readme, -1) {
		switch mark, commands := m[1], m[2]; {
		case strings.HasPrefix(mark, "skip"):
		case mark == "background":
			script += strings.TrimSpace(commands) + " >ready & node=$!\nuntil grep serves ready; do kill -0 $node; sleep 0.1; done\n"
		default:
			script += commands
		}
	}
	script += "kill $node\nwait $node\n"
	home := newWritableDir(t)
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = home
	cmd.Env = []string{"PATH=" + path + ":" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + home, "EFFECTD_LISTEN=127.0.0.1:0"}
	if out := run(t, dropPrivileges(cmd)); !strings.Contains(out, "Hello, world.") || !strings.Contains(out, "refused, as it should be") {
		t.Error(out)
	}
}

// checkImage unpacks the container image and runs effectd from it in a chroot.
func checkImage(t *testing.T, file string) {
	packed, err := tarball.ImageFromPath(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	config, err := packed.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	if config.Config.User != "65532:65532" || len(config.Config.Entrypoint) != 1 || config.OS != "linux" || config.Created.IsZero() {
		t.Errorf("%+v", config)
	}
	if got := strings.Join(append(config.Config.Cmd, config.Config.Env...), " "); got != "serve PATH=/usr/bin EFFECTD_DATA=/var/lib/effectd EFFECTD_MARKS=/var/lib/effectd-marks" {
		t.Errorf("the image's command and variables = %s, want serve with its default addresses", got)
	}
	if os.Getuid() != 0 {
		t.Skip("chroot requires root")
	}
	root := newWritableDir(t)
	unpack(t, mutate.Extract(packed), root)
	inside := func(args ...string) *exec.Cmd {
		cmd := exec.Command(config.Config.Entrypoint[0], args...)
		cmd.Dir, cmd.Env = config.Config.WorkingDir, append(config.Config.Env, "EFFECTD_LISTEN=127.0.0.1:0")
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		return cmd
	}
	run(t, inside("init", "--example"))
	node := inside("serve", "--console", "127.0.0.1:0")
	out, err := node.StdoutPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Process.Kill() }()
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatalf("the node did not start: %v", err)
	}
	run(t, inside("task", "open", "press", "--budget", "notes=1", "--holder", "main/producer"))
	run(t, inside("submit", "--task", "press", "--operation", "note", "--wait", "terminal", `{"name":"a","text":"b"}`))
	if err := node.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := node.Wait(); err != nil {
		t.Errorf("the node exited with an error: %v", err)
	}
	if found, err := os.ReadDir(filepath.Join(root, markDir)); len(found) != 1 {
		t.Errorf("the marks in the image = %v (%v), want one", found, err)
	}
	if pem := readFile(t, root, "etc/ssl/certs/ca-certificates.crt"); bytes.Count(pem, []byte("BEGIN CERTIFICATE")) < 100 {
		t.Errorf("%d certificates", bytes.Count(pem, []byte("BEGIN CERTIFICATE")))
	}
}

// unpack extracts a tar archive into a directory, preserving owners and modes.
func unpack(t *testing.T, archive io.ReadCloser, root string) {
	t.Helper()
	defer archive.Close()
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(root, h.Name)
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			var text []byte
			if text, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, text, 0o644)
			}
		}
		if err = errors.Join(err, os.Chown(path, h.Uid, h.Gid), os.Chmod(path, h.FileInfo().Mode())); err != nil {
			t.Fatal(err)
		}
	}
}

// effectd can be installed with `go install`, and the installed binary runs outside the source
// tree. The test uses the local Git repository in place of the remote one.
func TestGoInstall(t *testing.T) {
	tiertest.Soak(t)
	git := func(args ...string) string { return strings.TrimSpace(run(t, exec.Command("git", args...))) }
	commit, bin := git("rev-parse", "HEAD"), newWritableDir(t)
	install := exec.Command("go", "install", "github.com/effectd/effectd/cmd/effectd@"+commit)
	install.Dir = bin // run the command outside the module
	install.Env = append(os.Environ(), "GOBIN="+bin, "GOPRIVATE=github.com/effectd/effectd", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+git("rev-parse", "--path-format=absolute", "--git-common-dir")+".insteadOf", "GIT_CONFIG_VALUE_0=https://github.com/effectd/effectd")
	run(t, install)
	if out := run(t, exec.Command(filepath.Join(bin, "effectd"), "version")); !strings.Contains(out, commit[:12]) {
		t.Errorf("%s does not contain %s", out, commit[:12])
	}
	runQuickStart(t, bin)
}

// newWritableDir creates a temporary directory that an unprivileged user can write to.
func newWritableDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "effectd-release-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err = os.Chmod(dir, 0o755); err == nil && os.Getuid() == 0 {
		err = os.Chown(dir, nobodyUID, nobodyUID)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func dropPrivileges(cmd *exec.Cmd) *exec.Cmd {
	if os.Getuid() == 0 {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyUID, Gid: nobodyUID}}
	}
	return cmd
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func readFile(t *testing.T, dir, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}
