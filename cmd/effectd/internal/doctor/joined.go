package doctor

import (
	"context"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/nodefile"
)

// checkJoinedNode checks a node that has joined an existing ledger. Such a node's data directory
// does not contain the users, the policy or the operations, so the doctor does not have a user key
// with which to query the ledger.
func (doc *Doctor) checkJoinedNode(ctx context.Context, h *home.Home, cfg home.Config) []Diagnosis {
	found := append([]Diagnosis{newOKDiagnosis("law", filesOnOtherNodeMessage), checkHeadKey(h)}, checkTLS(h, cfg.TLS, doc.Now())...)
	node, err := connect.Node(h)
	if err != nil || home.Unlocked(h.Dir()) == nil {
		return append(append(found, checkDisk(h, cfg)), doc.checkStopped(ctx, h, nil, "not running")...)
	}
	return append(found, checkReadiness(ctx, node)...)
}

const filesOnOtherNodeMessage = "the policy, users and operations are in another node's data directory"

// checkHeadKey checks the key that this node uses to sign heads while it is the leader.
func checkHeadKey(h *home.Home) Diagnosis {
	file := h.HeadKeyFile()
	open, err := isAccessibleToOthers(file)
	switch {
	case os.IsNotExist(err):
		return newWarningDiagnosis("heads", "this node cannot sign heads when it is the leader, because "+file+" is missing", "copy the file from the node where the "+
			"ledger was created")
	case err != nil:
		return newFaultDiagnosis("heads", err.Error(), "make the file readable by the user that runs effectd")
	case open:
		return newFaultDiagnosis("heads", file+" is readable by other users", "chmod 600 "+file)
	}
	if _, err := h.HeadKey(); err != nil {
		return newFaultDiagnosis("heads", err.Error(), "copy the file again from the node where the ledger was created")
	}
	return newOKDiagnosis("heads", "the signing key is present")
}

// checkReadiness queries the node's `/readyz` endpoint, which does not require authentication for
// requests from the same machine.
func checkReadiness(ctx context.Context, r nodefile.Info) []Diagnosis {
	if r.LocalURL == "" {
		return []Diagnosis{newOKDiagnosis("node", "running on "+r.NATSURL+"; readiness was not checked, because the console is disabled")}
	}
	trust, err := r.TLS()
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, r.LocalURL+"/readyz", http.NoBody)
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	resp, err := client.Do(request)
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
	if err != nil {
		return []Diagnosis{newUnresponsiveDiagnosis(err)}
	}
	if resp.StatusCode == http.StatusOK {
		return []Diagnosis{newOKDiagnosis("node", "ready, running on "+r.NATSURL)}
	}
	var found []Diagnosis
	for reason := range strings.Lines(string(body)) {
		found = append(found, newFaultDiagnosis("node", strings.TrimSpace(reason), "the node recovers automatically once the cause is fixed"))
	}
	return found
}
