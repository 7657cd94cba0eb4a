# A machine on EC2 with Ottla, its services and its console, behind TLS and passwords. ../README.md is the manual.
#
#   terraform init
#   terraform apply -var binary_url=https://… -var 'clients=["203.0.113.7/32"]' -var 'console_clients=["203.0.113.7/32"]'
#   terraform output -raw client_properties | sh > client.properties
#
# The machine puts that file, with the password of the user admin, into the Parameter Store.

terraform {
  required_version = ">= 1.5"
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.0, < 7.0"
    }
  }
}

variable "binary_url" {
  description = "Where the machine fetches the binary `ottla`, built for its architecture. A new one replaces the machine."
  type        = string
}

variable "clients" {
  description = "The CIDR blocks that may connect to Kafka's port, 9092."
  type        = list(string)
}

variable "console_clients" {
  description = "The CIDR blocks that may reach the console, the metrics, the services' APIs and the lake's tables, on port 8443."
  type        = list(string)
  default     = []
}

variable "zookeeper_clients" {
  description = "The CIDR blocks that may connect to ZooKeeper's port, 2181. It takes only super users."
  type        = list(string)
  default     = []
}

variable "ssh_clients" {
  description = "The CIDR blocks that may use SSH, to read the log and renew the certificate."
  type        = list(string)
  default     = []
}

variable "key_name" {
  description = "The EC2 key pair of the user admin, for SSH."
  type        = string
  default     = null
}

variable "instance_type" {
  type    = string
  default = "t3.small"
}

variable "disk_gb" {
  description = "The size of the disk with the topics, the lake, the authority and the password."
  type        = number
  default     = 50
}

variable "availability_zone" {
  description = "The zone of a new disk; the region's zone a by default. A disk that exists stays in its zone."
  type        = string
  default     = null
}

data "aws_ssm_parameter" "debian" {
  name = "/aws/service/debian/release/13/latest/amd64"
}

locals {
  ports = {
    kafka      = { number = 9092, clients = concat(var.clients, local.machines) }
    controller = { number = 9093, clients = local.further > 0 ? local.machines : [] }
    console    = { number = 8443, clients = concat(var.console_clients, local.machines) }
    zookeeper  = { number = 2181, clients = var.zookeeper_clients }
    ssh        = { number = 22, clients = var.ssh_clients }
  }
  address = aws_eip.ottla.public_ip
  # A machine's connection to its own public address passes the security group too.
  machines = formatlist("%s/32", local.addresses)
  # A command that is told of the registry refuses to work without it.
  closed_urls = length(var.console_clients) > 0 ? "" : "/:8443/d; "
  # Versions 5 and 6 of the provider have different names for the region.
  region         = split(":", data.aws_ssm_parameter.debian.arn)[3]
  serial_console = "aws ec2 get-console-output --region ${local.region} --latest --output text --instance-id ${aws_instance.ottla.id}"
  client_file    = "aws ssm get-parameter --region ${local.region} --with-decryption --query Parameter.Value --output text --name ${aws_ssm_parameter.client.name}"
}

resource "aws_security_group" "ottla" {
  name_prefix = "ottla-"
  # Another description would replace the group.
  description = "Ottla: the port of Kafka"

  # As a list, since the provider keeps the old rules when there is no block.
  ingress = [for name, port in local.ports : {
    description      = name
    from_port        = port.number
    to_port          = port.number
    protocol         = "tcp"
    cidr_blocks      = port.clients
    ipv6_cidr_blocks = []
    prefix_list_ids  = []
    security_groups  = []
    self             = false
  } if length(port.clients) > 0]

  egress {
    from_port   = 0
    to_port     = 0
    protocol    = "-1"
    cidr_blocks = ["0.0.0.0/0"]
  }
}

resource "aws_ebs_volume" "topics" {
  availability_zone = coalesce(var.availability_zone, "${local.region}a")
  size              = var.disk_gb
  type              = "gp3"
  encrypted         = true
  final_snapshot    = true

  lifecycle {
    prevent_destroy = true
    # A change of final_snapshot alone is an empty ModifyVolume, which EC2 refuses.
    ignore_changes = [availability_zone, final_snapshot]
  }
}

resource "aws_ssm_parameter" "client" {
  name  = "/ottla/${aws_ebs_volume.topics.id}-client"
  type  = "SecureString"
  value = "none"

  lifecycle {
    ignore_changes = [value]
  }
}

resource "aws_iam_role" "node" {
  name_prefix = "ottla-"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "node" {
  role = aws_iam_role.node.name
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{ Effect = "Allow", Action = ["ssm:PutParameter"], Resource = aws_ssm_parameter.client.arn }],
      [for it in aws_ssm_parameter.authority : { Effect = "Allow", Action = ["ssm:GetParameter", "ssm:PutParameter"], Resource = it.arn }],
    )
  })
}

resource "aws_iam_instance_profile" "node" {
  name_prefix = "ottla-"
  role        = aws_iam_role_policy.node.role
}

resource "aws_instance" "ottla" {
  ami                    = data.aws_ssm_parameter.debian.value
  availability_zone      = aws_ebs_volume.topics.availability_zone
  instance_type          = var.instance_type
  key_name               = var.key_name
  vpc_security_group_ids = [aws_security_group.ottla.id]
  iam_instance_profile   = aws_iam_instance_profile.node.name
  # A machine runs its user data only once.
  user_data_replace_on_change = true
  user_data = templatefile("${path.module}/user-data.sh", {
    binary_url = var.binary_url
    address    = local.address
    volume_id  = aws_ebs_volume.topics.id
    client     = aws_ssm_parameter.client.arn
    node_id    = 1
    join       = local.join
    secret     = local.secret
    replicas   = terraform_data.replicas.input
  })

  metadata_options {
    http_tokens = "required"
  }

  root_block_device {
    encrypted = true
  }

  # `terraform apply -replace=aws_instance.ottla` takes Debian's newest image.
  lifecycle {
    ignore_changes = [ami]
  }
}

resource "aws_volume_attachment" "topics" {
  device_name = "/dev/sdf"
  volume_id   = aws_ebs_volume.topics.id
  instance_id = aws_instance.ottla.id
  # The node then syncs all its records first.
  stop_instance_before_detaching = true
}

resource "aws_eip" "ottla" {}

resource "aws_eip_association" "ottla" {
  instance_id   = aws_instance.ottla.id
  allocation_id = aws_eip.ottla.id
}

output "bootstrap_servers" {
  value = join(",", formatlist("%s:9092", local.addresses))
}

output "console" {
  description = "It is open to `console_clients`."
  value       = "https://${local.address}:8443/console/"
}

output "client_properties" {
  description = "A command that prints the file of the user admin, once the machine has started."
  value       = "${local.client_file} | sed -n '${local.closed_urls}/=/p'"
}

output "ca_certificate" {
  description = "A command that prints the authority's certificate, for browsers and other clients of port 8443."
  value       = "${local.client_file} | sed -n 's/^ssl.truststore.certificates=//p' | awk '{ gsub(/\\\\n/, \"\\n\"); print }'"
}

output "credentials" {
  description = "A command that prints the serial console, with the log of the first start and the authority's certificate."
  value       = local.serial_console
}

output "log" {
  value = "ssh admin@${local.address} sudo journalctl --unit ottla --follow"
}

output "renew_certificate" {
  value = "ssh admin@${local.address} sudo -u kafka ottla certs /var/lib/ottla/certs --host ${local.address} > /dev/null"
}

# The nodes beyond the first. They join it, and get its authority and its password through the Parameter Store.

variable "nodes" {
  description = "The number of machines. Before you lower it, run `ottla remove` for the nodes with the highest ids."
  type        = number
  default     = 1
}

locals {
  further   = var.nodes - 1
  shared    = min(local.further, 1)
  addresses = concat([aws_eip.ottla.public_ip], aws_eip.further[*].public_ip)
  join      = join(",", formatlist("%s:9092", slice(local.addresses, 0, local.shared + 1)))
  secret    = join("", aws_ssm_parameter.authority[*].arn)
}

# The replication factor of new topics. It is in the user data, so it changes only when the machines are replaced anyway.
resource "terraform_data" "replicas" {
  input            = var.nodes >= 3 ? 3 : 1
  triggers_replace = [var.binary_url, local.shared]

  lifecycle {
    ignore_changes = [input]
  }
}

resource "aws_ssm_parameter" "authority" {
  count = local.shared
  name  = "/ottla/${aws_ebs_volume.topics.id}"
  type  = "SecureString"
  value = "none"

  lifecycle {
    ignore_changes = [value]
  }
}

resource "aws_ebs_volume" "further" {
  count             = local.further
  availability_zone = aws_ebs_volume.topics.availability_zone
  size              = var.disk_gb
  type              = "gp3"
  encrypted         = true
  final_snapshot    = true
}

resource "aws_instance" "further" {
  count                       = local.further
  ami                         = data.aws_ssm_parameter.debian.value
  availability_zone           = aws_ebs_volume.topics.availability_zone
  instance_type               = var.instance_type
  key_name                    = var.key_name
  vpc_security_group_ids      = [aws_security_group.ottla.id]
  iam_instance_profile        = aws_iam_instance_profile.node.name
  user_data_replace_on_change = true
  user_data = templatefile("${path.module}/user-data.sh", {
    binary_url = var.binary_url
    address    = aws_eip.further[count.index].public_ip
    volume_id  = aws_ebs_volume.further[count.index].id
    client     = ""
    node_id    = count.index + 2
    join       = local.join
    secret     = local.secret
    replicas   = terraform_data.replicas.input
  })

  metadata_options {
    http_tokens = "required"
  }

  root_block_device {
    encrypted = true
  }

  lifecycle {
    ignore_changes = [ami]
  }
}

resource "aws_volume_attachment" "further" {
  count                          = local.further
  device_name                    = "/dev/sdf"
  volume_id                      = aws_ebs_volume.further[count.index].id
  instance_id                    = aws_instance.further[count.index].id
  stop_instance_before_detaching = true
}

resource "aws_eip" "further" {
  count = local.further
}

resource "aws_eip_association" "further" {
  count         = local.further
  instance_id   = aws_instance.further[count.index].id
  allocation_id = aws_eip.further[count.index].id
}
