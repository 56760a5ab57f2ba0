//go:build system || soak

package servicetest

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events/testkit"
)

// A containerImage is the release's image, unpacked.
type containerImage struct {
	root, workingDir string
	entrypoint, env  []string
}

func buildContainerImage(t *testing.T) containerImage {
	file, root := filepath.Join(t.TempDir(), "image.tar"), t.TempDir()
	build := exec.Command("go", "run", "../../release", "--binary", testkit.Effectd(t), "--license", "../../../../LICENSE", "--version", "test", "--out", file)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the image: %v\n%s", err, out)
	}
	image := must(tarball.ImageFromPath(file, nil))(t)
	for _, layer := range must(image.Layers())(t) {
		unpack := exec.Command("tar", "-xC", root, "--numeric-owner")
		unpack.Stdin = must(layer.Uncompressed())(t)
		check(t, unpack.Run())
	}
	check(t, os.Chmod(root, 0o755))
	c := must(image.ConfigFile())(t).Config
	return containerImage{root, c.WorkingDir, c.Entrypoint, c.Env}
}

// A podSpec has the members of a pod's specification that a [kubelet] implements.
type podSpec struct {
	TerminationGracePeriodSeconds int
	SecurityContext               struct {
		RunAsUser, RunAsGroup, FSGroup uint32
		FSGroupChangePolicy            string
	}
	Containers [1]struct {
		Args    []string
		EnvFrom []struct{ SecretRef struct{ Name string } }
		Env     []struct {
			Name, Value string
			ValueFrom   struct{ ConfigMapKeyRef, SecretKeyRef *struct{ Name, Key string } }
		}
		Ports                                       []containerPort
		StartupProbe, LivenessProbe, ReadinessProbe httpProbe
		VolumeMounts                                []struct{ Name, MountPath string }
	}
	Volumes []struct {
		Name                  string
		ConfigMap, Secret     *volumeSource
		PersistentVolumeClaim *struct{}
	}
}

type containerPort struct {
	Name          string
	ContainerPort int
}

type httpProbe struct {
	HTTPGet struct{ Path, Port, Scheme string }
}

type volumeSource struct {
	Name, SecretName string
	DefaultMode      fs.FileMode
	Optional         bool
	Items            []struct{ Key, Path string }
}

// A kubelet runs pods without a container runtime. A pod has the image as its read-only root, and
// its own mounts, process IDs, host name and network. It has no /proc, cgroup or seccomp profile.
type kubelet struct {
	t         *testing.T
	image     containerImage
	reachable []string // the test's loopback addresses that pods can connect to

	configMaps, secrets map[string]map[string]string // the data of each object, by name
}

// newPersistentVolume returns a directory that looks like a new ext4 file system.
func newPersistentVolume(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "volume")
	check(t, errors.Join(os.Mkdir(dir, 0o755), os.Mkdir(filepath.Join(dir, "lost+found"), 0o700)))
	return dir
}

// A runningPod is a pod and its container's current process.
type runningPod struct {
	*kubelet
	name    string
	spec    podSpec
	volume  string            // the persistent volume
	dirs    map[string]string // the directory of each volume, by name
	env     []string
	log     string // a file
	process *exec.Cmd
	exited  chan struct{}
	calls   chan func() // run by the thread that is in the pod's namespaces
}

func (k *kubelet) startPod(name string, spec podSpec, volume string) *runningPod {
	p := &runningPod{kubelet: k, name: name, spec: spec, volume: volume, dirs: map[string]string{}}
	for _, v := range spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			p.dirs[v.Name] = k.t.TempDir()
			check(k.t, os.Chmod(p.dirs[v.Name], 0o777))
			continue
		}
		p.dirs[v.Name] = volume
		const wanted = 0o770 | fs.ModeSetgid
		if spec.SecurityContext.FSGroupChangePolicy != "OnRootMismatch" || must(os.Stat(volume))(k.t).Mode()&wanted != wanted {
			p.applyFSGroup(volume, 0o660)
		}
	}
	p.syncVolumes()
	p.startContainer()
	return p
}

// applyFSGroup changes groups and modes like SetVolumeOwnership in Kubernetes' pkg/volume.
func (p *runningPod) applyFSGroup(dir string, mask fs.FileMode) {
	check(p.t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&fs.ModeSymlink != 0 {
			return err
		}
		mode := info.Mode() | mask
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Chown(path, -1, int(p.spec.SecurityContext.FSGroup)), os.Chmod(path, mode))
	}))
}

// syncVolumes updates the pod's ConfigMaps and Secrets. A volume keeps its files if its object has
// been deleted.
func (p *runningPod) syncVolumes() {
	for _, v := range p.spec.Volumes {
		var data map[string]string
		switch {
		case v.ConfigMap != nil:
			data = p.configMaps[v.ConfigMap.Name]
		case v.Secret != nil:
			data = p.secrets[v.Secret.SecretName]
		default:
			continue
		}
		source := cmp.Or(v.ConfigMap, v.Secret)
		if data == nil && !source.Optional {
			if p.process == nil {
				p.t.Fatalf("%s cannot start, because the object of volume %s does not exist", p.name, v.Name)
			}
			continue
		}
		files := data
		if source.Items != nil {
			files = map[string]string{}
			for _, item := range source.Items {
				files[item.Path] = data[item.Key]
				if data[item.Key] == "" {
					p.t.Fatalf("volume %s of %s lacks the key %s", v.Name, p.name, item.Key)
				}
			}
		}
		p.project(p.dirs[v.Name], files, cmp.Or(source.DefaultMode, 0o644))
	}
}

// project writes files like AtomicWriter in Kubernetes' pkg/volume/util: every name is a link into
// ..data, which is a link that is replaced in one step.
func (p *runningPod) project(dir string, files map[string]string, mode fs.FileMode) {
	t, version, data := p.t, ".."+rand.Text(), filepath.Join(dir, "..data")
	check(t, os.Mkdir(filepath.Join(dir, version), 0o755))
	for name, text := range files {
		file := filepath.Join(dir, version, name)
		check(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), mode)))
	}
	p.applyFSGroup(filepath.Join(dir, version), 0o440)
	previous, _ := os.Readlink(data)
	check(t, errors.Join(os.Symlink(version, data+"_tmp"), os.Rename(data+"_tmp", data)))
	for name := range files {
		top, _, _ := strings.Cut(name, "/")
		if err := os.Symlink("..data/"+top, filepath.Join(dir, top)); !errors.Is(err, fs.ErrExist) {
			check(t, err)
		}
	}
	if previous != "" {
		check(t, os.RemoveAll(filepath.Join(dir, previous)))
	}
}

func (p *runningPod) resolveEnvironment() []string {
	c, env := p.spec.Containers[0], slices.Clone(p.image.env)
	for _, from := range c.EnvFrom {
		for name, value := range p.secrets[from.SecretRef.Name] {
			env = append(env, name+"="+value)
		}
	}
	for _, e := range c.Env {
		if ref := e.ValueFrom.ConfigMapKeyRef; ref != nil {
			e.Value = p.configMaps[ref.Name][ref.Key]
		} else if ref := e.ValueFrom.SecretKeyRef; ref != nil {
			e.Value = p.secrets[ref.Name][ref.Key]
		}
		env = append(env, e.Name+"="+e.Value)
	}
	return env
}

func (p *runningPod) newCommand(args ...string) *exec.Cmd {
	user := p.spec.SecurityContext
	cmd := exec.Command(p.image.entrypoint[0], args...)
	cmd.Dir, cmd.Env = p.image.workingDir, p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.image.root,
		Credential: &syscall.Credential{Uid: user.RunAsUser, Gid: user.RunAsGroup, Groups: []uint32{user.FSGroup}}}
	return cmd
}

// startContainer starts the pod's process, which gets the process ID 1.
func (p *runningPod) startContainer() {
	t, calls, exited, started := p.t, make(chan func()), make(chan struct{}), make(chan error)
	log := must(os.Create(filepath.Join(t.TempDir(), "log")))(t)
	defer log.Close()
	p.env, p.log, p.calls, p.exited = p.resolveEnvironment(), log.Name(), calls, exited
	process := p.newCommand(p.spec.Containers[0].Args...)
	p.process, process.Stdout, process.Stderr, process.SysProcAttr.Pdeathsig = process, log, log, syscall.SIGKILL
	go func() {
		// The thread can neither be reused nor end, because that would kill any server that it has
		// started before.
		runtime.LockOSThread()
		defer func() { select {} }()
		err := p.enterNamespaces()
		for _, address := range p.reachable {
			if err != nil {
				break
			}
			var l net.Listener
			if l, err = net.Listen("tcp", address); err == nil {
				defer l.Close()
				go forwardConnections(l, func() (net.Conn, error) { return net.Dial("tcp", address) })
			}
		}
		if err == nil {
			err = process.Start()
		}
		if started <- err; err != nil {
			return
		}
		go func() { process.Wait(); close(exited) }()
		for {
			select {
			case call := <-calls:
				call()
			case <-exited:
				return
			}
		}
	}()
	check(t, <-started)
	t.Cleanup(func() {
		process.Process.Kill()
		<-exited
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("log of %s (%s):\n%s", p.name, process.ProcessState, text[max(0, len(text)-6000):])
		}
	})
}

// enterNamespaces moves the calling thread into new namespaces, and mounts the volumes there.
func (p *runningPod) enterNamespaces() error {
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	root := p.image.root
	errs := []error{unix.Sethostname([]byte(p.name)), enableLoopback(), unix.Mount(root, root, "", unix.MS_BIND, "")}
	readOnly := []string{root}
	for _, m := range p.spec.Containers[0].VolumeMounts {
		at := filepath.Join(root, m.MountPath)
		errs = append(errs, os.MkdirAll(at, 0o755), unix.Mount(p.dirs[m.Name], at, "", unix.MS_BIND, ""))
		if _, err := os.Lstat(filepath.Join(at, "..data")); err == nil {
			readOnly = append(readOnly, at)
		}
	}
	for _, at := range readOnly {
		errs = append(errs, unix.Mount("", at, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
	}
	return errors.Join(append(errs, unix.Unshare(unix.CLONE_NEWPID))...)
}

func enableLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}

func forwardConnections(l net.Listener, dial func() (net.Conn, error)) {
	for {
		from, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer from.Close()
			if to, err := dial(); err == nil {
				go func() { io.Copy(to, from); to.Close() }()
				io.Copy(from, to)
			}
		}()
	}
}

// forwardPort returns an address that leads to a named port until the container exits.
func (p *runningPod) forwardPort(name string) string {
	ports := p.spec.Containers[0].Ports
	i := slices.IndexFunc(ports, func(c containerPort) bool { return c.Name == name })
	if i < 0 {
		p.t.Fatalf("ports = %v, want one named %s", ports, name)
	}
	l, calls, exited := must(net.Listen("tcp", "127.0.0.1:0"))(p.t), p.calls, p.exited
	p.t.Cleanup(func() { l.Close() })
	go forwardConnections(l, func() (conn net.Conn, err error) {
		done := make(chan struct{})
		select {
		// Like the pod's own address, this one does not reach a listener on 127.0.0.1.
		case calls <- func() { conn, err = net.Dial("tcp", fmt.Sprint("127.0.0.2:", ports[i].ContainerPort)); close(done) }:
			<-done
			return conn, err
		case <-exited:
			return nil, net.ErrClosed
		}
	})
	return l.Addr().String()
}

// newProbe returns a function that runs a probe once. Like the kubelet, it verifies no certificate.
func (p *runningPod) newProbe(probe httpProbe) func() bool {
	return apiClient{base: strings.ToLower(probe.HTTPGet.Scheme) + "://" + p.forwardPort(probe.HTTPGet.Port),
		client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}},
	}.newHealthCheck(probe.HTTPGet.Path)
}

// await waits for a condition, and fails the test if the container exits first.
func (p *runningPod) await(what string, isDone func() bool) {
	p.t.Helper()
	eventually(p.t, p.name+" "+what, func() bool {
		p.t.Helper()
		select {
		case <-p.exited:
			p.t.Fatalf("%s exited, want it %s", p.name, what)
		default:
		}
		return isDone()
	})
}

func (p *runningPod) awaitLive() *runningPod {
	p.t.Helper()
	p.await("to have started", p.newProbe(p.spec.Containers[0].StartupProbe))
	p.await("to be live", p.newProbe(p.spec.Containers[0].LivenessProbe))
	return p
}

func (p *runningPod) awaitReady() *runningPod {
	p.t.Helper()
	p.awaitLive().await("to be ready", p.newProbe(p.spec.Containers[0].ReadinessProbe))
	return p
}

func (p *runningPod) hasLogged(text string) bool {
	return strings.Contains(string(must(os.ReadFile(p.log))(p.t)), text)
}

// exec runs an effectd command in the container, like `kubectl exec`.
func (p *runningPod) exec(args ...string) commandResult {
	p.t.Helper()
	var stdout, stderr strings.Builder
	cmd, started := p.newCommand(args...), make(chan error)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	select {
	case p.calls <- func() { started <- cmd.Start() }:
		check(p.t, <-started)
	case <-p.exited:
		p.t.Fatalf("%s exited before effectd %v", p.name, args)
	}
	defer time.AfterFunc(waitTimeout, func() { cmd.Process.Kill() }).Stop()
	cmd.Wait()
	return commandResult{code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String()}
}

func (p *runningPod) mustExec(args ...string) string {
	p.t.Helper()
	r := p.exec(args...)
	if r.code != 0 {
		p.t.Fatalf("effectd %v in %s: exit code %d, want 0\n%s%s", args, p.name, r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

// terminate sends SIGTERM, and fails the test unless the process exits cleanly in the grace period.
func (p *runningPod) terminate() {
	p.t.Helper()
	p.process.Process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-time.After(time.Duration(p.spec.TerminationGracePeriodSeconds) * time.Second):
		p.kill()
	}
	if !p.process.ProcessState.Success() {
		p.t.Fatalf("%s ended with %s, want a clean exit within the grace period", p.name, p.process.ProcessState)
	}
}

func (p *runningPod) kill() {
	p.process.Process.Kill()
	<-p.exited
}
