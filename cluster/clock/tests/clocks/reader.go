// A static binary that responds to each line on stdin like reader.c. The second number (wall clock) and the fourth
// number (monotonic clock) come from direct system calls instead of the Go runtime's clock functions.
package main

import (
	"bufio"
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"
)

func ask(clock uintptr) int64 {
	var now syscall.Timespec
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		panic(errno)
	}
	return now.Nano()
}

func main() {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		now := time.Now()
		fmt.Println(now.UnixNano(), ask(0), now.Unix()*1e9, ask(1), 0)
	}
}
