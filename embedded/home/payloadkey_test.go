package home

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestUnreadablePayloadKeyIsNotCalledMissing(t *testing.T) {
	h := initHome(t)
	if err := os.WriteFile(h.PayloadKeyFile(), []byte("SX\xfc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want := h.PayloadKeyFile() + ":1: found a character that is not valid UTF-8"
	if _, err := h.PayloadKey(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
