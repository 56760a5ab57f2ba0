//go:build !linux

package tiertest

func memoryDir() string { return "" }
