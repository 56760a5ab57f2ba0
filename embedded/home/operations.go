package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// OperationFiles lists the files in the operations/ directory. It returns the contract files
// separately from the other files, which effectd ignores. It skips subdirectories and hidden files,
// because editors and volume mounts create them. A missing operations/ directory is not an error.
func (h *Home) OperationFiles() (contracts, others []string, err error) {
	entries, err := os.ReadDir(h.OperationsDir())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, nil, fmt.Errorf("list operations: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		file := filepath.Join(h.OperationsDir(), e.Name())
		switch filepath.Ext(file) {
		case ".yaml", ".yml":
			contracts = append(contracts, file)
		default:
			others = append(others, file)
		}
	}
	return contracts, others, nil
}
