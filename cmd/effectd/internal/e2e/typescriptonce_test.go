package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// typeScriptTestEnv returns the environment for tests that start a binary from the PATH.
func typeScriptTestEnv(t *testing.T, binary string, more ...string) []string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Symlink(binary, filepath.Join(dir, "effectd")); err != nil {
		t.Fatal(err)
	}
	return append(more, "EFFECTD_TEST_IN_PATH=1", "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"))
}

// installedInBin returns the absolute path of something that `.ci/tools` installs.
func installedInBin(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(repoDir, "bin", name))
	if err != nil {
		t.Fatal(err)
	}
	skipUnless(t, exists(path), "bin/"+name)
	return path
}

// runOnEachNodeJS runs test files that start their own servers with each supported Node.js.
func runOnEachNodeJS(t *testing.T, env []string, files ...string) {
	t.Helper()
	onEachNodeJS(t, func(t *testing.T, client string) { runNodeJSTests(t, client, env, files...) })
}

// No error of a real HTTP library lets a function run again after the service may have acted, and
// the package works in CommonJS and ESM bundles.
func TestTypeScriptOnceWithRealLibraries(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	env := typeScriptTestEnv(t, testkit.Effectd(t), "EFFECTD_TEST_MODULES="+installedInBin(t, "sdks/node_modules"))
	runOnEachNodeJS(t, env, "test/sdks.test.js", "test/origins.test.js", "test/bundles.test.js")
}

// Real libraries free a key after a failure to connect, but not after a send or a payment.
func TestTypeScriptOnceObservesRealTransports(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	runOnEachNodeJS(t, typeScriptRecipeEnv(t), "test/transports.test.js")
}

// Real libraries get through an outage without an operator.
func TestTypeScriptOnceInOutages(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	env := typeScriptRecipeEnv(t, "EFFECTD_TEST_MAILPIT="+installedInBin(t, "services/conda/bin/mailpit"))
	runOnEachNodeJS(t, env, "test/outage.test.js")
}

// The manual's recipe for BullMQ delivers each mail once behind HAProxy and through temporary
// refusals, and fails a job only if its key cannot run.
func TestTypeScriptRecipeLosesNoJob(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const haproxy = "/usr/sbin/haproxy"
	skipUnless(t, exists(haproxy), "haproxy")
	runOnEachNodeJS(t, typeScriptRecipeEnv(t, "EFFECTD_TEST_HAPROXY="+haproxy), "test/recipe.test.js")
}

// typeScriptRecipeEnv returns the environment for tests with real libraries, Redis and the manual.
func typeScriptRecipeEnv(t *testing.T, more ...string) []string {
	t.Helper()
	_, err := exec.LookPath("redis-server")
	skipUnless(t, err == nil, "redis-server")
	repo, err := filepath.Abs(repoDir)
	if err != nil {
		t.Fatal(err)
	}
	return typeScriptTestEnv(t, testkit.Effectd(t), append(more,
		"EFFECTD_TEST_MODULES="+installedInBin(t, "sdks/node_modules"),
		"EFFECTD_TEST_ONCE_CASES="+filepath.Join(repo, "events/client/testdata/cases/once.json"),
		"EFFECTD_TEST_MANUAL="+filepath.Join(repo, "docs/reference/once.md"))...)
}

// A check finishes the calls that timed out, and a function that outlives its timeout keeps its key.
func TestTypeScriptOnceAfterTimeouts(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	env := typeScriptTestEnv(t, testkit.Effectd(t), "EFFECTD_TEST_CALLS="+tiertest.Pick("20", "20", "200"))
	runOnEachNodeJS(t, env, "test/production.test.js")
}

// A user's tests run under Jest and Vitest, with fake timers, and beside nock and msw.
func TestTypeScriptOnceUnderTestRunners(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	env := typeScriptTestEnv(t, testkit.Effectd(t),
		"EFFECTD_TEST_MODULES="+installedInBin(t, "runners/node_modules"), "EFFECTD_TEST_NODE22="+installedInBin(t, "node22/bin/node"))
	runOnEachNodeJS(t, env, "test/runners.test.js")
}

// This client and that of a release find each other's keys, on a node of either version.
func TestTypeScriptOnceSharesKeysWithRelease(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for _, r := range []release{release6, release7, release8, release9, release10} {
		t.Run(r.version, r.shareTypeScriptKeys)
	}
}

func (r release) shareTypeScriptKeys(t *testing.T) {
	client := setUpNodeJSProject(t)
	released := filepath.Join(r.extract(t), "events", "client", "typescript")
	if err := os.Symlink(filepath.Join(filepath.Dir(client), "node_modules"), filepath.Join(released, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for _, binary := range []string{testkit.Effectd(t), r.build(t)} {
		runNodeJSTests(t, client, typeScriptTestEnv(t, binary, "EFFECTD_TEST_RELEASED="+released), "test/released.test.js")
	}
}
