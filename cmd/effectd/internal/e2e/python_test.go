package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const pythonClientDir = repoDir + "/events/client/python"

// findPythonInterpreter returns the path of the Python interpreter in the named virtual
// environment, which is installed by `.ci/tools`.
func findPythonInterpreter(t *testing.T, environment string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(repoDir+"/bin/python", environment, "bin/python"))
	if err != nil {
		t.Fatal(err)
	}
	skipUnless(t, exists(path), "the Python environment "+environment)
	return path
}

// runPython runs an interpreter in dir, and fails the test if it exits with an error.
func runPython(t *testing.T, interpreter, dir string, args ...string) string {
	t.Helper()
	binary := testkit.Effectd(t) // the build does not count against the timeout
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, interpreter, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "PYTHONPATH=", "EFFECTD_TEST_BINARY="+binary)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("python %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// pytestPassedPattern matches a pytest summary with no skipped tests.
var pytestPassedPattern = regexp.MustCompile(`(?m)^\d+ passed(, \d+ warnings?)? in `)

// runPytest runs the Python client's tests at the given path. Those tests start their own effectd
// nodes.
func runPytest(t *testing.T, environment, path string) {
	t.Helper()
	runPytestIn(t, pythonClientDir, environment, path)
}

// runPytestIn is like runPytest for the copy of the client in dir.
func runPytestIn(t *testing.T, dir, environment, path string) {
	t.Helper()
	out := runPython(t, findPythonInterpreter(t, environment), dir,
		"-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "--basetemp", t.TempDir(), path)
	if !pytestPassedPattern.MatchString(out) {
		t.Errorf("not all tests were run:\n%s", out)
	}
}

// installPythonClient builds the Python client's wheel and installs it into dir/.venv without using
// the network. The client's dependencies are taken from the virtual environment that `.ci/tools`
// installed.
func installPythonClient(t *testing.T, dir string) {
	t.Helper()
	tools, dist := findPythonInterpreter(t, "client"), t.TempDir()
	runPython(t, tools, pythonClientDir, "-m", "hatchling", "build", "-t", "wheel", "-d", dist)
	installWheel(t, dist, dir)
}

// installWheel installs the wheel in dist into dir/.venv.
func installWheel(t *testing.T, dist, dir string) {
	t.Helper()
	runPython(t, findPythonInterpreter(t, "client"), dir, "-m", "venv", "--without-pip", "--system-site-packages", ".venv")
	runPython(t, filepath.Join(dir, ".venv/bin/python"), dir,
		"-m", "pip", "install", "--no-index", "--find-links", dist, "effectd=="+site.Version)
}

// The Python clients pass the shared client test cases, and work against a real node.
func TestPythonClient(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	runPytest(t, "client", "tests")
}

// The Python clients work in the forked workers of gunicorn, also under gevent.
func TestPythonClientInGunicorn(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	runPytest(t, "client", "tests/servers/test_gunicorn.py")
}

// If an agent is killed after making a payment but before saving its checkpoint, it does not pay a
// second time when it resumes.
func TestPythonRecipesPayOnceAfterCrash(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, framework := range []string{"langgraph", "openai_agents"} {
		t.Run(framework, func(t *testing.T) {
			t.Parallel()
			runPytest(t, framework, "tests/recipes/test_"+framework+".py")
		})
	}
}

// The wheel has the same version as effectd, works outside the source tree, and includes type
// information.
func TestPythonWheel(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := t.TempDir()
	installPythonClient(t, dir)
	out := runPython(t, filepath.Join(dir, ".venv/bin/python"), dir, "-c", "import effectd; print(effectd.__path__[0])")
	if installed := strings.TrimSpace(out); !strings.Contains(installed, "/.venv/") || !exists(filepath.Join(installed, "py.typed")) {
		t.Errorf("want a package with py.typed in .venv, got %s", installed)
	}
}

// The wheel of the release build provides the library, the command and the pytest fixture.
func TestPythonWheelWithBinary(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dist, dir := t.TempDir(), t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "run", programDir+"/release", "--wheel", pythonClientDir,
		"--binary", testkit.Effectd(t), "--version", site.Version, "--out", dist)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the wheel: %v\n%s", err, out)
	}
	installWheel(t, dist, dir)
	if err := os.CopyFS(dir, os.DirFS(pythonClientDir+"/tests/wheel")); err != nil {
		t.Fatal(err)
	}
	runPython(t, filepath.Join(dir, ".venv/bin/python"), dir, "-m", "pytest", "-q", "--tb=short", "--basetemp", t.TempDir())
}

// once works with real HTTP libraries and SDKs, in FastAPI and Django, in Celery workers that are killed or
// lose their node, and on a recent version of Python.
func TestPythonOnceInApplications(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	files, err := filepath.Glob(pythonClientDir + "/tests/apps/test_*.py")
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d test files (%v), want some", len(files), err)
	}
	for _, file := range files { // each has its own time limit
		runPytest(t, "apps", "tests/apps/"+filepath.Base(file))
	}
	runPytest(t, "apps", "tests")
}

// once works with real libraries on the oldest and the newest supported Python. The newest has
// neither Celery nor grpcio yet.
func TestPythonOnceOnOldestAndNewest(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for environment, extra := range map[string][]string{
		"oldest": {"apps/test_codes.py", "apps/test_celery_recipe.py", "apps/test_celery_refusals.py"},
		"newest": {"apps/test_threads_and_tasks.py", "."},
	} {
		t.Run(environment, func(t *testing.T) {
			t.Parallel()
			paths := []string{
				"apps/test_one_request.py", "apps/test_second_request.py", "apps/test_outage.py",
				"apps/test_retries.py", "apps/test_libraries.py", "apps/test_forks.py", "apps/test_returned.py",
			}
			for _, path := range append(paths, extra...) {
				runPytest(t, environment, filepath.Join("tests", path))
			}
		})
	}
}

// Python's once of a release and the current one share their keys and results, on a node of either version.
func TestPythonOnceSharesKeysWithRelease(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for _, r := range []release{release6, release7, release8, release9, release10} {
		t.Run(r.version, r.sharePythonKeys)
	}
}

func (r release) sharePythonKeys(t *testing.T) {
	runPython(t, findPythonInterpreter(t, "client"), pythonClientDir, "tests/released/share_keys.py",
		filepath.Join(r.extract(t), "events/client/python/src"), r.build(t), testkit.Effectd(t))
}

// checkClientGuidePayments verifies that the Go and Python programs in the client guide made each
// of their payments exactly once.
func checkClientGuidePayments(t *testing.T, dir string) {
	t.Helper()
	const want = 250000 + 240000 + 4200
	out := effectd(t, "task", "get", "march", "--json", "--data", filepath.Join(dir, "effectd-data")).want(t, 0)
	if spent := decodeJSON[wire.Task](t, out).Budgets["usd_cents"].Spent; spent != want {
		t.Errorf("the task has spent %d cents, want %d", spent, want)
	}
}
