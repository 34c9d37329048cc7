# file: hello_flow.py
from metaflow import FlowSpec, Parameter, retry, schedule, step


@schedule(cron="0 6 * * 1", timezone="Europe/Berlin")
class HelloFlow(FlowSpec):
    names = Parameter("names", default="Ada,Grace")

    @step
    def start(self):
        self.people = self.names.split(",")
        self.next(self.greet, foreach="people")

    @retry(times=2)
    @step
    def greet(self):
        self.greeting = "hello " + self.input
        self.next(self.join)

    @step
    def join(self, inputs):
        self.greetings = [task.greeting for task in inputs]
        self.next(self.end)

    @step
    def end(self):
        print(", ".join(self.greetings))


if __name__ == "__main__":
    HelloFlow()
