package e2e

import (
	"net/http"
	"testing"
)

func TestStepThatWasPaidUnderAGarbledNameIsNotPaidAgain(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	b.pay("£ukasz ¯ó³æ", "1", http.StatusCreated)
	b.pay("ŽR“c", "2", http.StatusBadGateway)
	for _, flag := range []string{"--wait=terminal", "--queue", "--retry", "--replace"} {
		b.do(payArgs("Łukasz Żółć", "1", flag)...).want(t, 1).wantStderr(t, "£ukasz ¯ó³æ", "is done", "--again")
	}
	b.do(payArgs("山田", "2")...).want(t, 1).wantStderr(t, "ŽR“c")
	if got := b.requests.Load(); got != 2 {
		t.Errorf("requests = %d, want 2", got)
	}
	b.pay("Łucja", "3", http.StatusCreated)
	id := b.pay("Łukasz Żółć", "1", http.StatusCreated, "--again")
	if repeat := b.pay("Łukasz Żółć", "1", http.StatusCreated); repeat != id {
		t.Errorf("effect of the repeat = %s, want %s", repeat, id)
	}
}
