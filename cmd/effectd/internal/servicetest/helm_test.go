//go:build system || soak

package servicetest

import (
	"encoding/base64"
	"encoding/json/v2"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

const chartDir = "../../release/chart"

// runHelm runs Helm without the user's configuration. The error includes Helm's messages.
func runHelm(t *testing.T, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(installedPath(t, "helm/bin/helm"), args...)
	cmd.Env, cmd.Stderr = []string{"HOME=" + t.TempDir()}, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("helm %v: %w\n%s%s", args, err, out, &stderr)
	}
	return string(out), nil
}

// A helmRelease renders the chart, and gives the objects to a kubelet.
type helmRelease struct {
	*kubelet
	flags    []string
	replicas int
	template podTemplate
}

type podTemplate struct{ Metadata, Spec map[string]any }

// upgrade is like `helm upgrade --reuse-values`.
func (r *helmRelease) upgrade(flags ...string) {
	t := r.t
	t.Helper()
	r.flags = slices.Concat(r.flags, flags)
	r.configMaps = map[string]map[string]string{}
	for text := range strings.SplitSeq(must(runHelm(t, append([]string{"template", "effectd", chartDir}, r.flags...)...))(t), "\n---\n") {
		object := decode[struct {
			Kind     string
			Metadata struct{ Name string }
			Data     map[string]string
			Spec     struct {
				Replicas int
				Template podTemplate
			}
		}](t, response{body: must(yaml.YAMLToJSON([]byte(text)))(t)})
		switch object.Kind {
		case "ConfigMap":
			r.configMaps[object.Metadata.Name] = object.Data
		case "StatefulSet":
			r.replicas, r.template = object.Spec.Replicas, object.Spec.Template
		}
	}
}

// setSecretFromFiles is like `kubectl create secret generic --from-file`.
func (r *helmRelease) setSecretFromFiles(name string, files ...string) {
	r.secrets[name] = map[string]string{}
	for _, file := range files {
		r.secrets[name][filepath.Base(file)] = string(must(os.ReadFile(file))(r.t))
	}
}

// newPodObject returns the Pod that the StatefulSet's controller would create.
func (p podTemplate) newPodObject(t *testing.T, name string) []byte {
	metadata, spec := maps.Clone(p.Metadata), maps.Clone(p.Spec)
	claim := map[string]any{"name": "data", "persistentVolumeClaim": map[string]any{"claimName": "data-" + name}}
	marks := map[string]any{"name": "marks", "emptyDir": map[string]any{}} // no test puts an older volume back
	metadata["name"], spec["volumes"] = name, append([]any{claim, marks}, spec["volumes"].([]any)...)
	return must(json.Marshal(map[string]any{"metadata": metadata, "spec": spec}))(t)
}

func (r *helmRelease) createPod(ordinal int, volume string) *runningPod {
	r.t.Helper()
	name := fmt.Sprint("effectd-", ordinal)
	return r.startPod(name, decode[struct{ Spec podSpec }](r.t, response{body: r.template.newPodObject(r.t, name)}).Spec, volume)
}

// newLedgerValues are enough to create a ledger, apart from the content of the files.
const newLedgerValues = "allowPlaintext=true,createLedger=true,settings.backup=s3://b/p,rules.policy=p,rules.users=u"

// allFeatureValues turn on everything that needs no custom resource.
const allFeatureValues = newLedgerValues + ",nats.url=nats://a,nats.credentials=ledger.creds,secrets.tls=tls,rules.retired=r,rules.operations.a=a," +
	"env.AWS_REGION=a,storage.className=a,serviceAccountName=a,image.pullSecrets[0].name=a,nodeSelector.a=a,tolerations[0].operator=Exists"

func TestChartValues(t *testing.T) {
	tiertest.Soak(t)
	for _, values := range []string{"secrets.tls=tls", "allowPlaintext=true,maintenance=true", allFeatureValues + ",monitoring.enabled=true"} {
		must(runHelm(t, "lint", "--strict", chartDir, "--set", values))(t)
	}
	for values, want := range map[string]string{
		newLedgerValues + ",settings.backup=":            "requires settings.backup",
		newLedgerValues + ",settings.backup=/mnt/backup": "/settings/backup",
		newLedgerValues + ",rules.users=":                "rules.policy and rules.users are required",
		"createLedger=no":                                "/createLedger",
		"createledger=false":                             "'createledger' not allowed",
		"secrets.tls=t,env.EFFECTD_BOOTSTRAP=create":     "use createLedger",
		"createLedger=false":                             "set secrets.tls",
		"nats.url=tls://a":                               "set secrets.tls",
		"settings.api.url=https://a":                     "allowPlaintext=true",
		"settings.shutdown_budget=5m":                    "set shutdownBudgetSeconds",
	} {
		if _, err := runHelm(t, "template", chartDir, "--set", values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error with %s = %v, want %q", values, err, want)
		}
	}
	out := must(runHelm(t, "template", chartDir, "--set", "monitoring.enabled=true,shutdownBudgetSeconds=300,secrets.tls=tls", "--values",
		writeFile(t, t.TempDir(), "values.yaml", "settings: {console: {url: 'https://ledger.test'}, notify: {on: [unknown]}}")))(t)
	alerts := strings.ReplaceAll(strings.TrimSpace(string(must(os.ReadFile("../../monitoring/alerts.yaml"))(t))), "\n", "\n  ")
	for _, want := range []string{alerts, "shutdown_budget: 300s", "terminationGracePeriodSeconds: 330", "--console=0.0.0.0:8222", "--listen=0.0.0.0:4222", "targetPort: console",
		`notify:\n  \"on\":\n  - unknown\nrevision`} {
		if !strings.Contains(out, want) {
			t.Errorf("the rendered objects lack %q:\n%s", want, out)
		}
	}
}

// Pod Security only warns about a StatefulSet, so the test also creates a pod from it.
func TestChartIsAdmittedByKubernetes(t *testing.T) {
	tiertest.Soak(t)
	installedPath(t, "helm/bin/helm")
	certificates := newPKI(t)
	api := startKubernetes(t, certificates)
	kubeconfig := writeFile(t, t.TempDir(), "config", fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "test",
		"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority-data": %q}}], "users": [{"name": "test", "user": {"token": %q}}],
		"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "restricted"}}]}`,
		api.base, base64.StdEncoding.EncodeToString([]byte(certificates.ca.certPEM)), kubeToken))
	const pods = "/api/v1/namespaces/restricted/pods"
	api.call(t, 201, "POST", "/api/v1/namespaces", `{"metadata": {"name": "restricted", "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}}`)
	eventually(t, "the namespace to refuse an unrestricted pod", func() bool {
		got := must(api.sendRequest("POST", pods+"?dryRun=All", `{"metadata": {"name": "a"}, "spec": {"containers": [{"name": "a", "image": "a"}]}}`))(t)
		return strings.Contains(string(got.body), "violates PodSecurity")
	})
	for name, values := range map[string]string{"embedded": newLedgerValues, "external": allFeatureValues} {
		notes := must(runHelm(t, "install", name, chartDir, "--kubeconfig", kubeconfig, "--set", values))(t)
		if !strings.Contains(notes, "--reuse-values --set createLedger=false") {
			t.Errorf("the notes do not say how to turn createLedger off:\n%s", notes)
		}
		must(runHelm(t, "upgrade", name, chartDir, "--kubeconfig", kubeconfig, "--reuse-values", "--set", "createLedger=false"))(t)
		bootstrap := decode[struct{ Data struct{ Mode string } }](t, api.call(t, 200, "GET", "/api/v1/namespaces/restricted/configmaps/"+name+"-bootstrap", ""))
		if bootstrap.Data.Mode != "true" {
			t.Errorf("EFFECTD_BOOTSTRAP = %q, want true", bootstrap.Data.Mode)
		}
		set := decode[struct {
			Spec struct{ Template podTemplate }
		}](t, api.call(t, 200, "GET", "/apis/apps/v1/namespaces/restricted/statefulsets/"+name, ""))
		api.call(t, 201, "POST", pods+"?fieldValidation=Strict", string(set.Spec.Template.newPodObject(t, name+"-0")))
	}
}
