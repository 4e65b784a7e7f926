// A plain pool worker on go-zeromq/zmq4, which speaks ZMTP 3.0:  worker REP|ROUTER
//
// It prints its address, and echoes each request. The job "sleep-N" first takes N milliseconds. Like most programs, it
// exits if it cannot receive.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/go-zeromq/zmq4"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	log.SetOutput(os.Stdout)
	create, envelope := zmq4.NewRep, 0
	if os.Args[1] == "ROUTER" {
		create, envelope = zmq4.NewRouter, 3
	}
	socket := create(context.Background(), zmq4.WithLogger(log.Default()))
	check(socket.Listen("tcp://127.0.0.1:0"))
	fmt.Printf("address tcp://%s\n", socket.Addr())
	for {
		request, err := socket.Recv()
		check(err)
		job, milliseconds := string(request.Frames[envelope]), 0
		fmt.Println("started", job)
		fmt.Sscanf(job, "sleep-%d", &milliseconds)
		time.Sleep(time.Duration(milliseconds) * time.Millisecond)
		check(socket.Send(request))
	}
}
