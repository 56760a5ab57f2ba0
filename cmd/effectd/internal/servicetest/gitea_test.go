//go:build system || soak

package servicetest

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const giteaConfig = `RUN_USER = %s
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = %s
ROOT_URL = %s/
LOCAL_ROOT_URL = http://127.0.0.1:%[2]s/
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 60000
[security]
INSTALL_LOCK = true
[cron]
ENABLED = false
[cron.update_checker]
ENABLED = false
[queue.push_update]
TYPE = immediate
[indexer]
ISSUE_INDEXER_TYPE = db
[actions]
ENABLED = false
[oauth2]
ENABLED = false
[log]
LEVEL = Warn
`

// startGitea starts Gitea with the repository erin/shop. It returns an API client for the
// repository, a relay in front of the server, and an access token.
func startGitea(t *testing.T) (repo apiClient, r *relay, token string) {
	installedProgram := installedPath(t, "conda/bin/gitea")
	address := freeAddress()
	r = newRelay(t, testkit.NewForwarder(t, "http://"+address, nil), nil)

	// Gitea refuses to run as root. If the test runs as root, run a copy of Gitea as the user
	// "nobody", in a directory owned by that user.
	dir := must(os.MkdirTemp("", "effectd-gitea-"))(t)
	t.Cleanup(func() { os.RemoveAll(dir) })
	account, program := must(user.Current())(t), installedProgram
	var credential *syscall.Credential
	if os.Geteuid() == 0 {
		account, program = must(user.Lookup("nobody"))(t), filepath.Join(dir, "gitea")
		credential = &syscall.Credential{Uid: uint32(must(strconv.Atoi(account.Uid))(t)), Gid: uint32(must(strconv.Atoi(account.Gid))(t))}
		// Copy the binary in a separate process. If this process opened the file for writing, a
		// child process started by a parallel test could inherit the file descriptor.
		check(t, exec.Command("install", "-m", "755", installedProgram, program).Run())
	}
	_, port, _ := net.SplitHostPort(address)
	config := writeFile(t, dir, "app.ini", fmt.Sprintf(giteaConfig, account.Username, port, r.url))
	if credential != nil {
		check(t, os.Chown(dir, int(credential.Uid), int(credential.Gid)))
		check(t, os.Chown(config, int(credential.Uid), int(credential.Gid)))
	}
	gitea := func(args ...string) *exec.Cmd {
		cmd := newServerCommand(dir, program, append([]string{"--work-path", dir, "--config", config}, args...)...)
		cmd.Env = append(cmd.Env, "USER="+account.Username, "PATH=/usr/local/bin:/usr/bin:/bin")
		cmd.SysProcAttr.Credential = credential
		return cmd
	}

	server := apiClient{base: "http://" + address + "/api/v1"}
	startServer(t, gitea("web"), server.newHealthCheck("/version"))
	output, err := gitea("admin", "user", "create", "--username", "erin", "--email", "erin@example.com", "--password", "gitea-password",
		"--must-change-password=false", "--access-token", "--access-token-scopes", "all").CombinedOutput()
	token = regexp.MustCompile(`[0-9a-f]{40}`).FindString(string(output))
	if err != nil || token == "" {
		t.Fatalf("create a user: %v\n%s", err, output)
	}
	server.authorize = func(r *http.Request, _ string) { r.Header.Set("Authorization", "token "+token) }
	server.call(t, 201, "POST", "/user/repos", `{"name": "shop", "private": true, "auto_init": true, "default_branch": "main"}`)
	server.base += "/repos/erin/shop"
	return server, r, token
}

type pullRequest struct {
	Number         int
	Mergeable      bool
	Merged         bool
	MergeCommitSHA string
	Head           struct{ SHA string }
}

func getPullRequest(t *testing.T, repo apiClient, number int) pullRequest {
	return decode[pullRequest](t, repo.call(t, 200, "GET", fmt.Sprint("/pulls/", number), ""))
}

// openPullRequest opens a pull request from the branch NAME into the branch NAME-base.
func openPullRequest(t *testing.T, repo apiClient, name string) pullRequest {
	return decode[pullRequest](t, repo.call(t, 201, "POST", "/pulls", fmt.Sprintf(`{"title": %q, "head": %[1]q, "base": "%[1]s-base"}`, name)))
}

func TestIssuesAndMergesAgainstGitea(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	repo, relay, token := startGitea(t)
	// Gitea's merge API differs from GitHub's in the HTTP method, the field names and the response.
	merge := editContract(t, disableAutoReconcile(readBundledContract(t, "github-merge")), "https://api.github.com", relay.url+"/api/v1",
		"method: PUT", "method: POST", "timeout: 30s", "timeout: 2m",
		`"sha":`, `"head_commit_id":`, `"merge_method":`, `"Do":`, `"commit_message":`, `"MergeMessageField":`,
		" && response.json.merged == true # [merge]\n    outcome: succeeded\n    means: completed\n    provider_ref: response.json.sha", "\n    outcome: succeeded",
		"response.json.message.contains(idempotency_key)", "response.json.commit.message.contains(idempotency_key)")
	issue := editContract(t, readTestdata(t, "gitea-issue.yaml"), "https://gitea.example", relay.url)
	n := startNode(t, map[string]string{"GITHUB_TOKEN": token}, merge, issue,
		regexp.MustCompile(`(?m)^    next:.*\n`).ReplaceAllString(editContract(t, issue, "name: gitea-issue", "name: unpaged"), ""))

	// After a push or a merge attempt, Gitea rechecks the branch's pull requests and refuses to
	// merge them until the check completes. To avoid this, do all pushes first and give each
	// attempt a separate base branch.
	for _, name := range []string{"stale", "first", "second", "third"} {
		repo.call(t, 201, "POST", "/branches", fmt.Sprintf(`{"new_branch_name": "%s-base"}`, name))
		repo.call(t, 201, "POST", "/contents/"+name, fmt.Sprintf(`{"content": "eA==", "new_branch": %q}`, name))
	}

	// Lose the responses for two issues, and then create newer issues so that those two are not on
	// the first page of query results.
	relay.injectFault(loseResponse)
	paged := n.submit("gitea-issue", `{"title":"paged"}`).wantResponseLost()
	relay.injectFault(loseResponse)
	unpaged := n.submit("unpaged", `{"title":"unpaged"}`).wantResponseLost()
	relay.injectFault(loseRequest)
	absent := n.submit("gitea-issue", `{"title":"absent"}`).wantResponseLost()
	for range 4 {
		repo.call(t, 201, "POST", "/issues", `{"title": "newer"}`)
	}
	n.reconcile(paged).wantSummary("completed").wantRef("1")
	n.reconcile(unpaged).wantSummary("unknown")
	n.reconcile(absent).wantSummary("no_effect")

	submitMerge := func(p pullRequest, sha string, l networkFault) effect {
		t.Helper()
		eventually(t, "Gitea's check for conflicts", func() bool { return getPullRequest(t, repo, p.Number).Mergeable })
		relay.injectFault(l)
		return n.submit("github-merge", fmt.Sprintf(`{"owner":"erin","repo":"shop","number":%d}`, p.Number),
			"--precondition", fmt.Sprintf(`{"sha":%q}`, sha))
	}

	stale := openPullRequest(t, repo, "stale")
	refused := submitMerge(stale, "0123456789abcdef0123456789abcdef01234567", noLoss).wantSummary("no_effect")
	if refused.Evidence.Status != 409 || getPullRequest(t, repo, stale.Number).Merged {
		t.Fatalf("want status 409 and no merge: %s", refused.text)
	}
	first := openPullRequest(t, repo, "first")
	submitMerge(first, first.Head.SHA, noLoss).wantSummary("completed")

	second := openPullRequest(t, repo, "second")
	e := n.reconcile(submitMerge(second, second.Head.SHA, loseResponse).wantResponseLost()).wantSummary("completed")
	e.wantRef(getPullRequest(t, repo, second.Number).MergeCommitSHA)

	// effectd's request to merge the pull request is lost, and then another user merges it.
	third := openPullRequest(t, repo, "third")
	e = submitMerge(third, third.Head.SHA, loseRequest).wantResponseLost()
	repo.call(t, 200, "POST", fmt.Sprintf("/pulls/%d/merge", third.Number), `{"Do": "merge"}`)
	n.reconcile(e).wantSummary("unknown")
}
