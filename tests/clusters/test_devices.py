"""One step on the Slurm in `gpu_node.sh` trains on two devices. The libraries use processors in place of its GPUs."""

import pytest
from machine import HERE, Shell

HEAD = """
import torch
from torch.utils.data import DataLoader, DistributedSampler

data, layer = torch.arange(64.0).unsqueeze(1), torch.nn.Linear(1, 1)

def loss(model, batch):
    with open(f"seen-{torch.distributed.get_rank()}", "a") as file:
        print(*batch.int().flatten().tolist(), file=file)
    return model(batch).mean()
"""
LIGHTNING = """
import lightning

class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.layer = layer

    def training_step(self, batch):
        return loss(self.layer, batch)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters())

lightning.Trainer(accelerator="cpu", devices=2, strategy="ddp", max_epochs=1).fit(Model(), DataLoader(data, 4))
"""
ACCELERATE = """
import accelerate

accelerator = accelerate.Accelerator(cpu=True)
model, batches = accelerator.prepare(layer, DataLoader(data, 4))
for batch in batches:
    accelerator.backward(loss(model, batch))
accelerator.end_training()
"""
TORCH = """
torch.distributed.init_process_group("gloo")
model = torch.nn.parallel.DistributedDataParallel(layer)
for batch in DataLoader(data, 4, sampler=DistributedSampler(data)):
    loss(model, batch).backward()
torch.distributed.destroy_process_group()
"""
# The first lines of `accelerate` and `torchrun` name a Python that only root can read, so these are their modules.
TRAININGS = {
    "lightning": ("", LIGHTNING),
    # With `--cpu`, Accelerate starts further processes only through MPI.
    "accelerate": ("-m accelerate.commands.launch --multi_gpu --num_processes 2", ACCELERATE),
    "torchrun": ("-m torch.distributed.run --nproc-per-node 2", TORCH),
}


@pytest.fixture(scope="module")
def user(shared):
    admin = Shell(shared)
    admin(f"sh {HERE}/gpu_node.sh")
    shell = Shell(shared, "games", SLURM_CONF=f"{admin.home}/slurm.conf")
    shell("mesonctl local start --slurm main")
    yield shell
    shell("mesonctl local stop; scancel --user games")
    admin("kill $(cat *.pid)")


@pytest.mark.parametrize("library", TRAININGS)
def test_two_devices_see_each_sample_once(user, library):
    launcher, code = TRAININGS[library]
    user(f"mkdir {library}")
    user.write(f"{library}/train.py", HEAD + code)
    user(f"cd {library}; mesonctl run --gpus 2 --cpus 2 --mem 3g -- python3 {launcher} train.py")
    files = user.home / library / user(f"cd {library}; mesonctl fetch last")
    ranks = [it.read_text().split() for it in files.glob("seen-*")]
    assert [len(it) for it in ranks] == [32, 32]
    assert sorted(map(int, ranks[0] + ranks[1])) == list(range(64))
