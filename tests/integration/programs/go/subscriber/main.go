// The subscriber of client/examples/follow on go-zeromq/zmq4, which speaks ZMTP 3.0:  subscriber PREFIX ENDPOINT...
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/go-zeromq/zmq4"
)

const timeout = 10 * time.Second

// receive forwards one member's messages. The library reconnects a socket only to its last endpoint, and Dial blocks,
// so each member gets its own socket.
func receive(ctx context.Context, endpoint string, messages chan<- [][]byte) {
	for ctx.Err() == nil {
		socket := zmq4.NewSub(ctx, zmq4.WithDialerMaxRetries(0))
		closeOnce := context.AfterFunc(ctx, func() { socket.Close() })
		socket.SetOption(zmq4.OptionSubscribe, "W"+os.Args[1]+"*")
		for err := socket.Dial(endpoint); err == nil; {
			var message zmq4.Msg
			if message, err = socket.Recv(); err == nil {
				select {
				case messages <- message.Frames:
				case <-ctx.Done():
				}
			}
		}
		if closeOnce() {
			socket.Close()
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func follow() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	messages := make(chan [][]byte)
	for _, endpoint := range os.Args[2:] {
		go receive(ctx, endpoint, messages)
	}
	for at, silence := "0", time.After(timeout); ; {
		select {
		case <-silence:
			return
		case frames := <-messages:
			if len(frames) == 2 { // a refusal
				fmt.Fprintf(os.Stderr, "%s\n", frames[1])
				continue
			}
			kind, link := string(frames[1]), strings.Fields(string(frames[3]))
			if link[0] <= at && at <= link[1] || kind == "state" && at == "0" {
				handle(kind, frames[2], frames[4:])
				at, silence = link[2], time.After(timeout)
			}
		}
	}
}

func handle(kind string, revision []byte, changes [][]byte) {
	if kind == "state" {
		fmt.Println("state")
	}
	for i := 0; i < len(changes); i += 3 {
		fmt.Printf("%s %s %s\n", changes[i], changes[i+1], changes[i+2])
	}
	if len(revision) > 0 && kind != "progress" {
		fmt.Printf("revision %s\n", revision)
	}
}

func main() {
	for {
		follow()
		fmt.Fprintln(os.Stderr, "the keys may be out of date; subscribing again")
	}
}
