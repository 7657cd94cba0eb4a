# One machine on EC2 with Ottla: Kafka's port with TLS and passwords, a disk of its own, a name that clients reach it by.
#
#   terraform init && terraform apply -var binary_url=https://… -var 'clients=["203.0.113.7/32"]'
#
# Nobody reaches it but the addresses in `clients`. The first start writes the authority's certificate and the
# password of the user admin to the machine's console: the output `credentials` is the command that shows them.
# Whoever may read consoles in the AWS account can run it, and so is a super user.

terraform {
  required_version = ">= 1.5"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0"
    }
  }
}

variable "binary_url" {
  description = "Where the machine fetches the binary `ottla`, built for its architecture."
  type        = string
}

variable "clients" {
  description = "Who may connect, as CIDR blocks."
  type        = list(string)
}

variable "instance_type" {
  type    = string
  default = "t3.small"
}

variable "disk_gb" {
  description = "For topics; it stays when the machine is replaced."
  type        = number
  default     = 50
}

data "aws_ssm_parameter" "debian" {
  name = "/aws/service/debian/release/12/latest/amd64"
}

resource "aws_security_group" "ottla" {
  name_prefix = "ottla-"
  description = "Ottla: the port of Kafka"

  dynamic "ingress" {
    for_each = { kafka = 9092 }
    content {
      description = ingress.key
      from_port   = ingress.value
      to_port     = ingress.value
      protocol    = "tcp"
      cidr_blocks = var.clients
    }
  }

  egress {
    from_port   = 0
    to_port     = 0
    protocol    = "-1"
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_eip" "ottla" {}

resource "aws_eip_association" "ottla" {
  instance_id   = aws_instance.ottla.id
  allocation_id = aws_eip.ottla.id
}

resource "aws_instance" "ottla" {
  ami                    = data.aws_ssm_parameter.debian.value
  instance_type          = var.instance_type
  vpc_security_group_ids = [aws_security_group.ottla.id]
  user_data = templatefile("${path.module}/user-data.sh", {
    binary_url = var.binary_url
    address    = aws_eip.ottla.public_ip
  })

  metadata_options {
    http_tokens = "required"
  }

  root_block_device {
    encrypted = true
  }
}

resource "aws_ebs_volume" "topics" {
  availability_zone = aws_instance.ottla.availability_zone
  size              = var.disk_gb
  type              = "gp3"
  encrypted         = true
}

resource "aws_volume_attachment" "topics" {
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.topics.id
  instance_id = aws_instance.ottla.id
}

output "bootstrap_servers" {
  value = "${aws_eip.ottla.public_ip}:9092"
}

output "credentials" {
  value = "aws ec2 get-console-output --latest --output text --instance-id ${aws_instance.ottla.id}"
}
