package doctor

import (
	"context"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/nodefile"
)

// checkJoinedNode checks a node that has joined an existing ledger. Its data directory has no
// operator's key with which the doctor could query the ledger.
func (doc *Doctor) checkJoinedNode(ctx context.Context, h *home.Home, cfg home.Config) []Diagnosis {
	files := "the users, policy and operations are in the log; to change them on this node, first run: " + hint.New("policy fetch", "--data %s", h.Dir()).String()
	if h.HoldsRules() {
		files = "the rules in " + h.ConfigDir() + " are checked only by the running node, because this directory has no operator's key"
	}
	found := append([]Diagnosis{newOKDiagnosis("law", files), checkHeadKey(h)}, checkTLS(h, cfg.TLS, doc.Now())...)
	node, err := connect.Node(h)
	if err != nil || home.Unlocked(h.Dir()) == nil {
		return append(append(found, checkDisk(h, cfg)), doc.checkStopped(ctx, h, nil, "not running")...)
	}
	running := checkPublishedVerdict(h)
	if running == nil {
		running = checkReadiness(ctx, h, node)
	}
	if all, err := fetchFindings(ctx, h); err == nil {
		// The findings include the reasons why the node is not ready, except for an untrusted log
		// or clock.
		isListed := func(d Diagnosis) bool {
			return slices.ContainsFunc(all.Troubles, func(trouble string) bool { return strings.HasSuffix(trouble, d.Says) })
		}
		running = append(slices.DeleteFunc(running, isListed), doc.diagnoseAll(all, doc.listTenants(h))...)
	}
	return append(found, running...)
}

// checkHeadKey checks the key that this node uses to sign heads while it is the leader.
func checkHeadKey(h *home.Home) Diagnosis {
	file := h.HeadKeyFile()
	open, err := isAccessibleToOthers(file)
	switch {
	case os.IsNotExist(err):
		return newWarningDiagnosis("heads", "this node cannot sign heads when it is the leader, because "+file+" is missing", "copy the file from the node where the "+
			"ledger was created, or start every node with the root key")
	case err != nil:
		return newFaultDiagnosis("heads", err.Error(), "make the file readable by the user that runs effectd")
	case open:
		return newFaultDiagnosis("heads", file+" is readable by other users", "chmod 600 "+hint.Quote(file))
	}
	if _, err := h.HeadKey(); err != nil {
		return newFaultDiagnosis("heads", err.Error(), "copy the file again from the node where the ledger was created")
	}
	return newOKDiagnosis("heads", "the signing key is present")
}

// checkReadiness queries the node's `/readyz` endpoint.
func checkReadiness(ctx context.Context, h *home.Home, r nodefile.Info) []Diagnosis {
	if r.LocalURL == "" {
		return []Diagnosis{newOKDiagnosis("node", "running on "+r.NATSURL+"; readiness was not checked, because the console is disabled")}
	}
	status, body, err := getFromNode(ctx, h, r, "/readyz")
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	if status == http.StatusOK {
		return []Diagnosis{newOKDiagnosis("node", "ready, running on "+r.NATSURL)}
	}
	var found []Diagnosis
	for reason := range strings.Lines(string(body)) {
		found = append(found, newFaultDiagnosis("node", strings.TrimSpace(reason), "the node recovers automatically once the cause is fixed"))
	}
	return found
}
