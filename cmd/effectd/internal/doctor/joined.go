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

// checkJoined checks a node that joined a ledger. Its directory has no users, policy or operations,
// and therefore no key to query the ledger with.
func (c *Doctor) checkJoined(ctx context.Context, h *home.Home, cfg home.Config) []Diagnosis {
	found := append([]Diagnosis{ok("law", filesElsewhere), checkHeadKey(h)}, checkTLS(h, cfg.TLS, c.Now())...)
	node, err := connect.Node(h)
	if err != nil || home.Unlocked(h.Dir()) == nil {
		return append(append(found, checkDisk(h, cfg)), c.checkStopped(ctx, h, nil, "none runs")...)
	}
	return append(found, checkReadiness(ctx, node)...)
}

const filesElsewhere = "the owner's files are in the directory of another node"

// checkHeadKey checks the key that signs heads while this node leads.
func checkHeadKey(h *home.Home) Diagnosis {
	file := h.HeadKeyFile()
	open, err := isAccessibleToOthers(file)
	switch {
	case os.IsNotExist(err):
		return warning("heads", "while this node leads no heads of the log are signed: "+file+" is missing", "copy it from the node that init made")
	case err != nil:
		return fault("heads", err.Error(), "make it readable for the user that runs effectd")
	case open:
		return fault("heads", file+" can be read by others", "chmod 600 "+file)
	}
	if _, err := h.HeadKey(); err != nil {
		return fault("heads", err.Error(), "copy it again from the node that init made")
	}
	return ok("heads", "the key that signs them is here")
}

// checkReadiness reads the node's /readyz, which needs no key on the node's own machine.
func checkReadiness(ctx context.Context, r nodefile.Info) []Diagnosis {
	if r.LocalURL == "" {
		return []Diagnosis{ok("node", "runs on "+r.NATSURL+", and serves no /readyz beside a console")}
	}
	trust, err := r.TLS()
	if err != nil {
		return []Diagnosis{unresponsive(err)}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
	defer client.CloseIdleConnections()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, r.LocalURL+"/readyz", http.NoBody)
	if err != nil {
		return []Diagnosis{unresponsive(err)}
	}
	answer, err := client.Do(request)
	if err != nil {
		return []Diagnosis{unresponsive(err)}
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(answer.Body, 1<<16))
	if err != nil {
		return []Diagnosis{unresponsive(err)}
	}
	if answer.StatusCode == http.StatusOK {
		return []Diagnosis{ok("node", "does its part, on "+r.NATSURL)}
	}
	var found []Diagnosis
	for lacks := range strings.Lines(string(body)) {
		found = append(found, fault("node", strings.TrimSpace(lacks), "once the cause is gone it goes on by itself"))
	}
	return found
}
