//go:build system || soak

package servicetest

import (
	"encoding/xml"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

func TestBackupAndArchiveInMinIO(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	checkBackupAndArchive(t, startMinIO(t))
}

func TestBackupAndArchiveInSeaweedFS(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	checkBackupAndArchive(t, startSeaweedFS(t))
}

// startSeaweedFS starts SeaweedFS with a private bucket named "private".
func startSeaweedFS(t *testing.T) apiClient {
	dir, address := t.TempDir(), freeAddress()
	port := func(address string) string { _, port, _ := net.SplitHostPort(address); return port }
	args := []string{"server", "-dir", dir, "-ip", "127.0.0.1", "-ip.bind", "127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.max=32",
		"-volume.minFreeSpace=0", "-filer", "-filer.localSocket", "filer.sock", "-s3", "-s3.localSocket", "s3.sock", "-s3.port", port(address), "-s3.port.iceberg=0", "-s3.config", writeFile(t, dir, "s3.json", fmt.Sprintf(
			`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin","Read","Write","List"]}]}`,
			s3Secrets["S3_ACCESS_KEY_ID"], s3Secrets["S3_SECRET_ACCESS_KEY"]))}
	for _, flag := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		args = append(args, "-"+flag, port(freeAddress()))
	}
	store := newS3Client(t, address)
	startServer(t, newServerCommand(dir, installedPath(t, "seaweedfs/bin/weed"), args...), store.newHealthCheck("/"))
	store.call(t, 200, "PUT", "/private", "")
	eventually(t, "SeaweedFS to accept an object", func() bool {
		got, err := store.sendRequest("PUT", "/private/ready", "x")
		return err == nil && got.status == 200
	})
	return store
}

// listObjects returns the paths of the objects in the bucket "private" that have the given prefix.
func listObjects(t *testing.T, store apiClient, prefix string) (paths []string) {
	t.Helper()
	var page struct{ Contents []struct{ Key string } }
	check(t, xml.Unmarshal(store.call(t, 200, "GET", "/private?list-type=2&prefix="+url.QueryEscape(prefix), "").body, &page))
	for _, o := range page.Contents {
		paths = append(paths, "/private/"+strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(o.Key)))
	}
	return paths
}

func checkBackupAndArchive(t *testing.T, store apiClient) {
	const prefix = "a b+c/" // both characters must be escaped for the signature
	const backup, archive = "s3://private/" + prefix + "backup", "s3://private/" + prefix + "archive"
	service := newRelay(t, &cardService{}, nil)
	n := newNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey},
		editContract(t, readBundledContract(t, "card-payment"), cardServiceURL, service.url)+"\npayload: protected\n")
	environment := []string{"AWS_EC2_METADATA_DISABLED=true", "AWS_ENDPOINT_URL=" + store.base,
		"AWS_ACCESS_KEY_ID=" + s3Secrets["S3_ACCESS_KEY_ID"], "AWS_SECRET_ACCESS_KEY=" + s3Secrets["S3_SECRET_ACCESS_KEY"]}
	n.env = environment
	writeFile(t, n.dir, "effectd.yaml", fmt.Sprintf("backup: %s\nbackup_every: 10ms\narchive: {dir: %q}\n", backup, archive))
	n.mustRun("archive", "enable")
	kill := n.serve()
	n.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "1h", "--budget", "usd_cents=1000000")

	// The node is killed while it writes the backup. Each later start compares the backup with the log.
	var effects []effect
	for range tiertest.Pick(3, 3, 40) {
		effects = append(effects, n.submit("card-payment", cardPayload).wantSummary("completed"))
		kill()
		kill = n.serve()
	}
	// Each command adds an object, until they are merged.
	most := 0
	eventually(t, "a compaction", func() bool {
		n.mustRun("task", "open", "task-"+n.nextStepName(), "--holder", "main/producer", "--expires", "1h", "--budget", "usd_cents=1")
		count := len(listObjects(t, store, prefix+"backup/log/"))
		most = max(most, count)
		return count < most
	})
	// A purge waits for the backup.
	n.mustRun("archive", "run", "--keep", "0s")
	// A kill during a merge leaves a payload in two objects, so only distinct subjects count.
	subjectPattern := regexp.MustCompile(`"subject":"[^"]*"`)
	countPayloads := func() int {
		var subjects []string
		for _, path := range listObjects(t, store, prefix+"backup/payloads/") {
			subjects = append(subjects, subjectPattern.FindAllString(string(must(store.sendRequest("GET", path, ""))(t).body), -1)...)
		}
		slices.Sort(subjects)
		return len(slices.Compact(subjects))
	}
	eventually(t, "the backup to have every payload", func() bool { return countPayloads() == len(effects) })
	n.mustRun("payload", "shred", string(effects[0].EffectID))
	eventually(t, "the shredded payload to leave the backup", func() bool { return countPayloads() == len(effects)-1 })
	n.mustRun("verify", "--from", backup)
	n.mustRun("archive", "status")
	kill()
	n.mustRun("verify", "--from", backup)
	n.mustRun("verify", "--archive", archive, "--key", strings.TrimSpace(n.mustRun("keys", "--ledger")))

	// Without its projection, the node reads the archive to recognize a repeat.
	check(t, os.RemoveAll(filepath.Join(n.dir, "projection")))
	kill = n.serve()
	if again := n.submitStep("step-2", "card-payment", cardPayload); again.EffectID != effects[1].EffectID {
		t.Errorf("a repeat returned effect %s, want %s", again.EffectID, effects[1].EffectID)
	}
	kill()

	wantError := func(location, cause string, variables ...string) {
		t.Helper()
		n.env = slices.Concat(environment, variables)
		if r := n.run("verify", "--from", location); r.code == 0 || !strings.Contains(r.stderr, cause) {
			t.Errorf("verify --from %s with %v: exit code %d and %q, want a failure that mentions %q", location, variables, r.code, r.stderr, cause)
		}
	}
	wantError("s3://private/empty", "there is no backup in s3://private/empty")
	wantError("s3://missing/backup", "bucket missing does not exist")
	wantError(backup, "rejected the credentials", "AWS_SECRET_ACCESS_KEY=wrong")
	wantError(backup, "rejected the credentials", "AWS_ACCESS_KEY_ID=unknown")
	wantError(backup, "there are no credentials", "AWS_ACCESS_KEY_ID=")
	wantError(t.TempDir(), "there is no backup in")
	for _, kind := range []string{"log/", "payloads/"} {
		for _, path := range listObjects(t, store, prefix+"backup/"+kind) {
			store.call(t, 200, "PUT", path, "other contents")
		}
		wantError(backup, "the backup is damaged: object "+backup+"/"+kind)
	}
	n.serve()
	eventually(t, "the node to repair the backup", func() bool { return n.run("verify", "--from", backup).code == 0 })
}
