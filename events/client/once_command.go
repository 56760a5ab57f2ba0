package client

import (
	"encoding/json/v2"
	"os"
	"path/filepath"
	"strings"
)

// tellEnclosingCommands removes the marker file of each `effectd once` inside which this process runs, so
// that no exit code frees its key (invariant C8).
func tellEnclosingCommands() {
	var calls []struct {
		Marker string `json:"marker"`
	}
	_ = json.Unmarshal([]byte(os.Getenv("EFFECTD_ONCE_CALLS")), &calls) // it is usually unset
	for _, call := range calls {
		if strings.HasPrefix(filepath.Base(call.Marker), "effectd-once-") {
			_ = os.Remove(call.Marker) // an earlier call may have removed it
		}
	}
}
