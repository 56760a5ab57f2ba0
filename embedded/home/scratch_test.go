package home

import (
	"sync"
	"testing"
)

func TestScratchIsRemovedBesideOtherCommands(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var commands sync.WaitGroup
	for range 4 {
		commands.Go(func() {
			for range 200 {
				s, err := NewScratch()
				if err == nil {
					err = s.Remove()
				}
				if err != nil {
					t.Errorf("error = %v, want none", err)
					return
				}
			}
		})
	}
	commands.Wait()
}
