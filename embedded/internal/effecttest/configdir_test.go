package effecttest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A configMount is a configuration directory that is updated as the kubelet updates a volume.
type configMount struct {
	t   *testing.T
	dir string
}

// update writes the files to a new hidden directory, and points ..data at it. Only then does it link
// the names that are new.
func (m configMount) update(files map[string]string) {
	m.t.Helper()
	old, _ := os.Readlink(filepath.Join(m.dir, "..data")) // there is none at first
	next, err := os.MkdirTemp(m.dir, "..files")
	for name, text := range files {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(filepath.Join(next, name)), 0o700), os.WriteFile(filepath.Join(next, name), []byte(text), 0o444))
	}
	err = errors.Join(err, os.Symlink(filepath.Base(next), filepath.Join(m.dir, "..tmp")), os.Rename(filepath.Join(m.dir, "..tmp"), filepath.Join(m.dir, "..data")))
	for name := range files {
		top, _, _ := strings.Cut(name, "/")
		if linkErr := os.Symlink("..data/"+top, filepath.Join(m.dir, top)); !errors.Is(linkErr, os.ErrExist) {
			err = errors.Join(err, linkErr)
		}
	}
	if old != "" {
		err = errors.Join(err, os.RemoveAll(filepath.Join(m.dir, old)))
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

// filesOfRevision returns r's configuration files with a revision, and with a suffix on the policy.
func filesOfRevision(r *testnode.Fixture, revision int, suffix string) map[string]string {
	r.Helper()
	files := map[string]string{}
	for _, name := range []string{"effectd.yaml", "policy.cedar", "users.yaml", "operations/charge.yaml"} {
		text, err := os.ReadFile(filepath.Join(r.Dir, name))
		if err != nil {
			r.Fatal(err)
		}
		files[name] = string(text)
	}
	files["effectd.yaml"] += fmt.Sprintf("\nrevision: %d\n", revision)
	files["policy.cedar"] += suffix
	return files
}

// awaitConfigProblem waits until the node reports a problem with the given text, or none if the text
// is empty.
func awaitConfigProblem(r *testnode.Fixture, text string) {
	r.Helper()
	testnode.Eventually(r, "the problems are: "+text, func() bool {
		troubles := r.Node.Standing().Troubles
		return strings.Contains(troubles, text) && (text != "" || troubles == "")
	})
}

// A joined standby applies each higher revision, and reports all other files without applying them.
func TestWatchAppliesOnlyHigherRevisions(t *testing.T) {
	t.Parallel()
	_, leader, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	mount := configMount{t, t.TempDir()}
	mount.update(filesOfRevision(leader, 5, "// five\n"))
	standby.Opts.Config, standby.Opts.Watch = mount.dir, true
	standby.Restart()
	// A revision is recorded after its policy. Until then, an edit would still be applied.
	testnode.Eventually(t, "revision 5 is recorded", func() bool {
		return testnode.FoldAndCheck(t, testnode.ReadAll(t, leader.AttachLog())).Head().ConfigRevision == 5
	})

	mount.update(filesOfRevision(leader, 5, "// edited\n"))
	awaitConfigProblem(standby, "revision has not been raised")
	mount.update(filesOfRevision(leader, 6, "invalid"))
	standby.Restart()
	awaitConfigProblem(standby, "policy.cedar:")
	mount.update(filesOfRevision(leader, 4, "// four\n"))
	standby.Restart()
	awaitConfigProblem(standby, "revision 5 has been applied")
	if got := leader.Status().PolicyRevision; got != 2 {
		t.Fatalf("policy revision = %d, want 2", got)
	}

	files := filesOfRevision(leader, 6, "") // a higher revision may restore an earlier policy
	files["retired.yaml"] = "retired: [{operation: charge, version: 1}]\n"
	mount.update(files)
	awaitConfigProblem(standby, "")
	testnode.Eventually(t, "the policy has revision 3 and the version is retired", func() bool {
		list, err := leader.UserClient("operator").Operations(t.Context())
		testnode.Must(t, err)
		return leader.Status().PolicyRevision == 3 && list.Items[0].Retired
	})
}

// Without a revision, a joined node cannot tell whether its policy is newer, so it reports the file.
func TestJoinedNodeReportsUnappliedPolicy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, leader, standby := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	mount, files := configMount{t, t.TempDir()}, filesOfRevision(leader, 1, "forbid (principal, action, resource);\n")
	delete(files, "users.yaml")
	mount.update(files)
	standby.Opts.Config = mount.dir
	standby.Restart()
	awaitConfigProblem(leader, "policy.cedar: the file may be based on an outdated revision")
}

func TestEnableArchiveReadsTheLoadedConfigDir(t *testing.T) {
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	mount, archive := configMount{t, t.TempDir()}, filepath.Join(t.TempDir(), "archive")
	files := filesOfRevision(r, 1, "")
	files["effectd.yaml"] += "archive: {dir: " + archive + "}\n"
	mount.update(files)
	r.Opts.Config = mount.dir
	r.Restart()
	r.Stop()
	withoutConfig := r.Opts
	withoutConfig.Config = ""
	if m, err := offline.EnableArchive(t.Context(), withoutConfig); err != nil || m.Dir != archive {
		t.Errorf("EnableArchive = %+v, %v; want the archive %s", m, err, archive)
	}
}
